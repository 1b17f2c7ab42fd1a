//go:build slow

package kafkaops

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// replayers each try to replay all three letters of $T-dlt, and return when they have given that reason.
var replayers = map[string]func(s *site, reason string){
	"command": func(s *site, reason string) {
		if out, code := s.try("replay --from $T-dlt --yes"); code == 0 || !strings.Contains(out, reason) {
			s.Fatalf("exit code %d: %s", code, out)
		}
	},
	"plan": func(s *site, reason string) {
		s.serve("dead_letters: [$T-dlt]", 3)
		s.run(testenv.ExitOK, "plan new queue:$Q --why fixed --no-trial")
		code := testenv.ExitOK
		if reason == "superseded" { // the command knows that before serve does
			code = testenv.ExitIncomplete
		}
		s.run(code, "plan start 1 --yes")
		s.eventually("the plan gives the reason", func() bool {
			plan, _ := s.try("plan show 1")
			messages, _ := s.try("plan show 1 --troubled")
			return !strings.Contains(plan, ": running") && strings.Contains(plan+messages, reason)
		})
	},
	"console": func(s *site, reason string) {
		at := testenv.FreeAddress(s)
		s.start("console $Q --listen " + at)
		s.awaitPage("http://"+at+"/api/v1/failures?q=key:c", "Declined")
		for _, request := range [][2]string{{"", `{"kind":"replay","q":"Declined","why":"fixed","no_trial":true}`}, {"/1/start", "{}"}} {
			s.Log(testenv.PostJSON("http://"+at+"/api/v1/plans"+request[0], request[1]))
		}
		s.awaitPage("http://"+at+"/plans/1", reason)
	},
}

func withEachReplayer(t *testing.T, test func(s *site, replay func(*site, string))) {
	t.Parallel()
	for name, replay := range replayers {
		t.Run(name, func(t *testing.T) { onEachKafka(t, func(s *site) { test(s, replay) }) })
	}
}

func TestReplay_spares_newer_values_in_a_compacted_topic(t *testing.T) {
	t.Parallel()
	for name, withOffsets := range map[string]bool{"by_offset": true, "by_value": false} {
		t.Run(name, func(t *testing.T) {
			withEachReplayer(t, func(s *site, replay func(*site, string)) {
				s.alter(s.topic, "cleanup.policy", "compact")
				s.failInSpring(withOffsets, "a", "b", "c")
				s.produce(&kgo.Record{Topic: s.topic, Key: []byte("a"), Value: []byte("new")}, &kgo.Record{Topic: s.topic, Key: []byte("b")})
				replay(s, "superseded")
				s.wantKeys("a", "b", "c", "a", "b", "c")
			})
		})
	}
}

func TestReplay_keeps_letters_that_another_group_has_redriven(t *testing.T) {
	withEachReplayer(t, func(s *site, replay func(*site, string)) {
		s.failInSpring(true, "a", "b", "c")
		for group, offset := range map[string]int64{s.name + "-redrive": 2, s.name + "-watch": 3} {
			var offsets kadm.Offsets
			offsets.AddOffset(s.topic+"-dlt", 0, offset, -1)
			s.eventually("the group has offsets", func() bool { return s.admin.CommitAllOffsets(s.Context(), group, offsets) == nil })
		}
		for _, key := range []string{"a", "b"} {
			s.produce(&kgo.Record{Topic: s.topic, Key: []byte(key), Value: []byte("old")})
		}
		replay(s, s.name+"-redrive")
		s.wantKeys("a", "b", "c", "a", "b", "c")
	})
}

func TestReplay_refuses_a_group_that_has_left_Holdfast(t *testing.T) {
	withEachReplayer(t, func(s *site, replay func(*site, string)) {
		_, err := s.driver.Open(s.Context(), broker.Subscription{Queue: s.queue}) // makes the topics
		s.must(err)
		s.failInSpring(true, "a", "b", "c")
		s.must(s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic)).PollFetches(s.Context()).Err())
		replay(s, "no member")
		s.records(strings.TrimSuffix(s.parked, "parked")+"retry", 0)
	})
}

// It does not run in parallel, because this doctor examines the groups of all tests.
func TestDoctor_needs_no_name(t *testing.T) {
	for _, k := range testenv.Kafkas(t) {
		s := newSite(t, k)
		s.produceOld(time.Hour, 3)
		s.commit(s.name+"-healthy", 1)
		s.produce(orders(s.topic, 3)...) // the healthy group has no members, and has not yet committed these
		s.commit(s.name+"-moved", 0)
		other := s.createTopic(s.name + "-other")
		s.produce(orders(other, 1)...)
		s.must(s.newClient(kgo.ConsumerGroup(s.name+"-moved"), kgo.ConsumeTopics(other)).PollFetches(s.Context()).Err())
		s.commit("console-consumer-"+s.name, 0)
		s.must(s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit()).PollFetches(s.Context()).Err())
		s.run(testenv.ExitIncomplete, "doctor --fail-on warning", "HF135", "$Q", "!"+s.name+"-healthy", "!"+s.name+"-moved", "!console-consumer", "!--queue")
	}
}

func TestDoctor_counts_copies_that_wait_for_a_stopped_group(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produce(orders(s.topic, 3)...)
		s.env = []string{"PATH=" + os.Getenv("PATH")}
		stop := s.start("consume --queue $Q --exec /bin/false --backoff 1h --brake 0 --log-level error --broker " + s.url + "?ordered=false")
		s.records(strings.TrimSuffix(s.parked, "parked")+"retry", 3)
		stop()
		s.run(testenv.ExitIncomplete, doctor, "HF130", "3 held or waiting for a retry")
	})
}

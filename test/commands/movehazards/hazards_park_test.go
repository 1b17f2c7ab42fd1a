//go:build servers

package movehazards

import (
	"bufio"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/tier"
)

type parkRow struct {
	name, brokers, entries string
	sample                 string // the entry point that runs without the build tag slow, or ""
	test                   func(*blockedSite)
}

// Parking by hand takes live messages, so it has rows of its own in the table. The first is the safe twin of all others.
var parkHazards = []parkRow{
	{"the_service_flows_and_gets_the_replay", allBrokers, "command login serve console", "command", func(s *blockedSite) {
		s.block()
		s.wantParked(1)
		s.wantFlow()
	}},
	{"a_quorum_queue", "rabbitmq", "command", "", func(s *blockedSite) {
		args := amqp.Table{"x-queue-type": "quorum"}
		if s.rabbitMQ().node.Name == "rabbitmq4.2" { // its default limit would end the loop by itself
			args["x-delivery-limit"] = -1
		}
		s.queue = s.rabbitMQ().declare("invoices", args)
		s.block()
		s.wantParked(1)
		s.wantFlow()
	}},
	{"a_loop_through_a_delay_needs_no_stop", "rabbitmq", "command serve", "", func(s *blockedSite) {
		s.queue = s.rabbitMQ().declare("mails", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mails.dlq"})
		s.rabbitMQ().declare("mails.dlq", amqp.Table{"x-message-ttl": 1000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mails"})
		s.service.rejects = true
		s.block()
		s.eventually("the doctor names it", func() bool { return strings.Contains(s.holdfast("doctor", "--observe=0"), "suspect ttl-") })
		s.wantParked(1)
		if s.stopped {
			s.Error("the service had to stop")
		}
		s.wantFlow()
	}},
	{"records_before_the_culprit_get_copies", "kafka", "command serve", "command", func(s *blockedSite) {
		s.service.batches = true
		s.block()
		s.server.settled(s.queue)
		s.wantParked(3, "2 earlier records", "-0@0 to 1", "lose their place")
		if n := s.server.count(s.queue, liveBody); n != 2 {
			s.Errorf("%d earlier records have a copy", n)
		}
		s.wantFlow()
	}},
	{"a_replay_blocks_again", "kafka", "command", "", func(s *blockedSite) {
		s.service.replayTopic = s.kafka().createTopic(queuename.ReplayTopic(s.queue))
		s.kafka().commit(s.service.replayTopic, logOf(s.queue)+"-billing", 0)
		s.block()
		s.wantParked(1)
		s.startService(s.service)
		s.eventually("the others are done", func() bool { return s.service.count(liveBody) == 5 })
		replayID := s.result("replay", s.queue, "--yes").ReplayID
		s.eventually("parked shows the copy", func() bool {
			return strings.Contains(s.holdfast("parked", s.queue, "--replay-id", replayID), s.service.replayTopic+"-0@0")
		})
		s.ids = []string{s.service.replayTopic + "-0@0"}
		s.wantParked(1)
		s.wantFlow()
	}},
	{"the_copy_is_refused", allBrokers, "command", "command", func(s *blockedSite) {
		s.block()
		s.refuseCopies()
		if report, said := s.park(); report.Parked != 0 {
			s.Fatal(said)
		}
		s.wantStillThere()
	}},
	{"a_policy_would_delete_the_copy", "rabbitmq", "command serve", "command", func(s *blockedSite) {
		s.server.setTTL(s.queue+".parked", time.Hour)
		s.block()
		s.wantParked(0, "expiry")
		s.accepted = []string{"expiry"}
		s.wantParked(1)
	}},
	{"a_stop_would_delete_the_queue", "rabbitmq", "command serve", "command", func(s *blockedSite) {
		s.queue = "events"
		_, err := s.rabbitMQ().ch.QueueDeclare(s.queue, true, true, false, false, nil)
		s.must(err)
		s.block()
		s.wantParked(0, "auto-delete")
		s.wantStillThere()
	}},
	{"a_secret", "rabbitmq jetstream", "command serve", "", func(s *blockedSite) {
		s.settings = fmt.Sprintf("sensitive_keys: [%q]\n", logOf(s.queue))
		s.block()
		if said := s.wantParked(0, "sensitive"); strings.Contains(said, string(numbered(failedBody, s.queue, 0))) {
			s.Error("it shows the body")
		}
		s.wantStillThere()
	}},
	{"only_the_topic_is_known_and_nothing_is_committed", "kafka", "command", "", func(s *blockedSite) {
		topic := s.kafka().createTopic(s.namespace + "-new")
		s.queue = topic + "/" + topic
		s.service.batches = true
		s.block()
		for _, args := range [][]string{{"doctor", "--queue", topic}, {"parked", topic}, {"park", topic, "--dry-run", "--observe=0s"}} {
			if said := s.holdfast(args...); !regexp.MustCompile(`holdfast\s+park\s[^:]*` + s.queue).MatchString(said) {
				s.Errorf("%v says:\n%s", args, said)
			}
		}
	}},
	{"a_look_makes_no_suspect", "rabbitmq", "command", "", func(s *blockedSite) {
		s.server.publish(s.queue, liveBody, 3)
		s.sources = []string{s.queue}
		s.wantParked(0)
	}},
	{"a_look_at_a_stopped_service_agrees_with_the_move", "rabbitmq", "command", "", func(s *blockedSite) {
		s.block()
		s.stopService()
		s.wantParked(1)
		s.wantFlow()
	}},
	{"a_healthy_queue", allBrokers, "command", "", func(s *blockedSite) {
		s.server.publish(s.queue, liveBody, 3)
		s.startService(s.service)
		s.eventually("it has finished", func() bool { return s.service.count(liveBody) == 3 })
		s.eventually("there is no suspect", func() bool {
			said := s.holdfast("park", s.queue, "--dry-run", "--observe=0s", "--output=json")
			results := testenv.Results(s, said)
			return len(results) == 1 && results[0].Count == 0 && strings.HasSuffix(said, "exit code 0\n")
		})
	}},
}

func TestParkHazards(t *testing.T) {
	for _, name := range strings.Fields(allBrokers) {
		t.Run(name, func(t *testing.T) {
			brokers[name](t, func(t *testing.T, connect func(*site) server) {
				for _, h := range slices.Concat(parkHazards, parkSelections) {
					for entry := range strings.FieldsSeq(h.entries) {
						if strings.Contains(h.brokers, name) && (tier.Slow || entry == h.sample) {
							t.Run(h.name+"/"+entry, func(t *testing.T) {
								t.Parallel()
								h.test(&blockedSite{site: newSite(t, connect, entry, ""), service: new(service)})
							})
						}
					}
				}
			})
		})
	}
}

type blockedSite struct {
	*site
	service *service
	web     *web
	ids     []string
	flags   map[string]string // --filter and --id
	stopped bool
}

// block puts one bad message among five good ones, and waits until parked points to it.
func (s *blockedSite) block() {
	s.publishOld(liveBody+"-early", 2)
	s.publishOld(failedBody, 1)
	s.publishOld(liveBody+"-late", 3)
	if _, is := s.server.(*kafka); is { // there, only a person chooses
		s.ids = []string{logOf(s.queue) + "-0@2"}
	}
	s.sources = []string{s.queue}
	s.startService(s.service)
	s.eventually("the service fails", func() bool { return s.service.failures.Load() > 3 })
	pace := time.Tick(time.Second)
	s.eventually("parked advises park", func() bool {
		<-pace
		said := s.holdfast("parked", s.queue, "--no-store")
		advises := strings.Contains(said, "holdfast park ")
		if !advises {
			s.Log(said)
		}
		return advises
	})
	if s.entry == "console" {
		s.web = s.console()
	} else if s.entry != "command" {
		s.web = s.startWeb("serve")
		s.eventually("serve lists the queue", func() bool { return strings.Contains(s.web.call("queues", nil, nil), `"name":"`+s.queue) })
	}
}

// publishOld dates records back on Kafka, where a young one is no suspect.
func (s *blockedSite) publishOld(body string, n int) {
	k, is := s.server.(*kafka)
	if !is {
		s.server.publish(s.queue, body, n)
		return
	}
	for i := range n {
		r := kafkaRecord(s.queue, body, i)
		r.Timestamp = time.Now().Add(-6 * time.Minute)
		s.must(k.client.ProduceSync(s.Context(), r).FirstErr())
	}
}

func (s *blockedSite) stopService() {
	s.service.stop()
	s.stopped = true
}

// run stops the service only when it is told to.
func (s *blockedSite) run(args ...string) (report parking.Report, said string) {
	for flag, value := range s.flags {
		args = append(args, "--"+flag, value)
	}
	cmd := s.command(s.withOptions("park", append(append(args, "-ojson", "--observe=1s", s.queue), s.ids...)...)...)
	if s.entry == "login" {
		cmd.Env = []string{"HOLDFAST_STORE=http://" + s.web.address, "HOME=" + s.dir}
	}
	var out strings.Builder
	cmd.Stdout = &out
	notes, err := cmd.StderrPipe()
	s.must(err)
	s.must(cmd.Start())
	for lines := bufio.NewScanner(notes); lines.Scan(); {
		said += lines.Text() + "\n"
		if strings.HasPrefix(lines.Text(), "stop all consumers") {
			s.stopService()
		}
	}
	_ = cmd.Wait()
	s.Log(said, out.String())
	s.must(json.Unmarshal([]byte(out.String()), &report))
	return report, said + out.String()
}

func (s *blockedSite) post(path string, more fields) (report parking.Report, said string) {
	more["broker"] = "default"
	more["queue"] = s.queue
	more["accept_risk"] = s.accepted
	said = s.web.call(path, more, &report)
	s.Log(said)
	return report, said
}

// park fails the test if the move differs from its preview.
func (s *blockedSite) park() (parking.Report, string) {
	if s.entry == "command" || s.entry == "login" {
		preview, _ := s.run("--dry-run")
		report, said := s.run()
		if preview.Count != report.Count && (preview.Count > 0 || !preview.MustStop) {
			s.Errorf("the dry run counted %d, and the move %d", preview.Count, report.Count)
		}
		return report, said
	}
	ids := append([]string{}, s.ids...)
	preview, said := s.post("queue/suspects", fields{"suspect": ids, "q": s.flags["filter"], "observe": "1s"})
	if preview.MustStop && preview.Count > 0 {
		if early, _ := s.post("queue/park", fields{"suspect": preview.IDs, "count": preview.Count}); early.Parked > 0 || !early.MustStop {
			s.Error("it did not wait for the consumer")
		}
	}
	for preview.MustStop {
		s.stopService()
		preview, said = s.post("queue/suspects", fields{"suspect": ids, "q": s.flags["filter"], "wait": true})
	}
	if len(preview.IDs) == 0 {
		return preview, said
	}
	return s.post("queue/park", fields{"suspect": preview.IDs, "count": preview.Count, "wait": true})
}

func (s *blockedSite) wantParked(n int, texts ...string) string {
	s.Helper()
	report, said := s.park()
	if report.Parked != n {
		s.Fatalf("it has parked %d, not %d", report.Parked, n)
	}
	for _, text := range texts {
		if !strings.Contains(said, text) {
			s.Errorf("it does not say %q", text)
		}
	}
	if s.web != nil {
		if log := s.web.call("audit", nil, nil); strings.Contains(log, "park started") != (n > 0) {
			s.Errorf("the audit log is wrong: %s", log)
		}
	}
	return said
}

func (s *blockedSite) restartFixed() {
	s.service.fixed.Store(true)
	if s.stopped {
		s.startService(s.service)
	}
}

func (s *blockedSite) wantStillThere() {
	s.restartFixed()
	s.eventually("the service has all", func() bool { return s.service.count(failedBody) == 1 && s.service.count(liveBody) == 5 })
}

func (s *blockedSite) wantFlow() {
	if j, is := s.server.(*jetStream); is { // the good ones pass there anyway
		s.eventually("nothing is open", func() bool {
			consumer, err := j.js.Consumer(s.Context(), logOf(s.queue), "billing")
			return err == nil && consumer.CachedInfo().NumAckPending == 0
		})
	}
	if s.stopped {
		s.startService(s.service)
	}
	s.eventually("the others are done", func() bool { return s.service.count(liveBody) == 5 })
	s.service.fixed.Store(true)
	replay := []string{"replay", s.queue, "--yes", "--group", parking.CulpritGroup()}
	if s.entry == "serve" || s.entry == "login" {
		s.eventually("the store has it", func() bool { return strings.Contains(s.web.call("messages", nil, nil), "did not get past") })
		replay = append(replay, "--why=fixed")
	}
	s.Log(s.holdfast(replay...))
	s.eventually("the replay is done", func() bool { return s.service.count(failedBody) == 1 })
}

func (s *blockedSite) refuseCopies() {
	parked, _ := s.open().ParkedPlace(s.queue)
	switch server := s.server.(type) {
	case *rabbitMQ:
		server.must(server.ch.ExchangeDeclare(s.namespace, "direct", true, false, false, false, nil))
		full := server.declare("full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		server.must(server.ch.QueueBind(full, parked, s.namespace, false, nil))
	case *kafka:
		server.configure(server.createTopic(parked), "cleanup.policy", "compact")
		server.configure(parked, "max.message.bytes", "100")
		s.url += "?create=false"
	case *jetStream:
		_, err := server.js.CreateStream(s.Context(), jetstream.StreamConfig{
			Name: s.namespace + "-parked", Subjects: []string{s.namespace + ".parked.>"}, MaxBytes: 10, Discard: jetstream.DiscardNew,
		})
		s.must(err)
	}
}

package kafkaops

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// readList makes $Q a list of $T and $T-eu, with three records in each.
func (s *site) readList() {
	eu := s.createTopic(s.topic + "-eu")
	s.queue = s.topic + "," + eu + "/" + s.group
	s.parked, _ = s.driver.ParkedPlace(s.queue)
	s.url += "?start=earliest"
	records := orders(s.topic, 6)
	for _, r := range records[3:] {
		r.Topic = eu
	}
	s.produce(records...)
}

func TestList_works_with_the_commands(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.readList()
		s.run(testenv.ExitOK, "consume --queue $Q --exec true --check", "messages there now: 6")
		v := s.startService(http.StatusServiceUnavailable)
		s.awaitDepth(s.driver.HoldPlace(s.queue), 6)
		v.status.Store(http.StatusInternalServerError)
		s.run(testenv.ExitOK, "resume $Q --yes", "resumed 6")
		s.awaitDepth(s.parked, 6)
		v.status.Store(http.StatusOK)
		s.run(testenv.ExitOK, "parked", "*/"+s.group, "the bank is down")
		s.run(testenv.ExitOK, "parked ^$T/"+s.group, "the bank is down")
		s.run(testenv.ExitOK, "parked $T/"+s.group, "*/"+s.group, "the bank is down", "!no failed messages", "!dlq", "!nothing was parked", "!not read")
		s.run(testenv.ExitOK, "parked $T/"+s.group+" $T-eu/"+s.group, "the bank is down", "! 12 ")
		s.run(testenv.ExitOK, "peek $T/"+s.group, "customer-2")
		s.run(testenv.ExitUsage, "discard --yes $T/"+s.group, "*/"+s.group, "name that queue", "!nothing was parked")
		s.run(testenv.ExitOK, "doctor --queue $Q --fail-on never", "!HF136")
		s.run(testenv.ExitOK, "provision $Q --role consumer=billing", "--topic=$T-eu --operation Read", "--topic "+s.parked)
		s.run(testenv.ExitOK, "discard $Q --key customer-5 --yes", "1, kept 5")
		s.run(testenv.ExitOK, "export $Q --file all.jsonl --remove --yes")
		s.run(testenv.ExitOK, "import all.jsonl --yes")
		s.write("body.json", `{"order":"mended"}`)
		s.run(testenv.ExitOK, "edit $Q #1 --body body.json --yes --wait")
		s.run(testenv.ExitOK, "replay */"+s.group+" --yes --wait", "replayed 4, kept 0", "processed 4", "!every group")
		s.awaitDone(v, 5)
		s.records(s.topic, 3)
		s.records(s.topic+"-eu", 3)
	})
}

func TestList_the_advice_after_a_rollback_keeps_each_record_in_its_topic(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.readList()
		v := s.startService(http.StatusInternalServerError)
		s.awaitDepth(s.parked, 6)
		v.stop()
		s.produce(&kgo.Record{Topic: s.topic, Key: []byte("another customer"), Value: []byte(firstBody)})
		s.must(s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic, s.topic+"-eu")).PollFetches(s.Context()).Err())
		s.run(testenv.ExitUsage, "replay $Q --yes", "replay with --to origin", "!--to-queue")
		s.run(testenv.ExitOK, "replay $Q --to origin --yes", "replayed 6")
		s.records(s.topic, 7)
		s.records(s.topic+"-eu", 6)
	})
}

func TestList_works_with_the_store(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.readList()
		v := s.startService(http.StatusInternalServerError)
		s.awaitDepth(s.parked, 6)
		v.status.Store(http.StatusOK)
		s.serve("queues: ['$Q']", 6)
		s.run(testenv.ExitOK, "parked $Q", "the bank is down")
		s.run(testenv.ExitOK, "plan new --all --why fixed")
		s.run(testenv.ExitOK, "plan start 1 --yes --wait", "done 6")
		s.awaitDone(v, 6)
	})
}

func TestList_parks_no_secret_of_one_topic(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.readList()
		v := s.startService(http.StatusInternalServerError, "--sensitive-keys", "queue:$T-eu/"+s.group)
		s.awaitPage(strings.Replace(v.metrics, "metrics", "books", 1), `"parked":3,"discarded":3`)
		s.run(testenv.ExitOK, "peek $Q", "customer-2", "!customer-3")
	})
}

func TestList_returns_its_copies_after_a_rollback(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.readList()
		v := s.startService(http.StatusInternalServerError, "--backoff 1h --broker", s.url+"&ordered=false") // so that it makes copies
		retry := strings.TrimSuffix(s.parked, "parked") + "retry"
		s.awaitDepth(retry, 6)
		v.stop()
		old := s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic, s.topic+"-eu"))
		s.run(testenv.ExitOK, "replay --from "+retry+" --to origin --yes", "replayed 6")
		got := map[string]bool{}
		for len(got) < 6 && s.Context().Err() == nil {
			old.PollFetches(s.Context()).EachRecord(func(r *kgo.Record) { got[fmt.Sprint(r.Topic, " ", r.Partition, " ", string(r.Key))] = true })
		}
		if !got[s.topic+" 2 customer-2"] || !got[s.topic+"-eu 1 customer-4"] {
			s.Errorf("the old client got %v", got)
		}
	})
}

func TestSidecar_joins_no_group_before_its_service_answers(t *testing.T) {
	onEachKafka(t, func(s *site) {
		health := testenv.FreeAddress(s)
		s.start("consume --queue $Q --http http://" + testenv.FreeAddress(s) + " --log-level warn --listen " + health)
		s.awaitPage("http://"+health+"/ready", "outage")
		groups, err := s.admin.DescribeGroups(s.Context(), s.group)
		s.must(err)
		if members := groups[s.group].Members; len(members) > 0 {
			s.Errorf("the group has the members %v", members)
		}
	})
}

//go:build servers

package kafkaops

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// join adds a member that takes a batch, and commits nothing.
func (s *site) join(group, name string) *kgo.Client {
	member := s.newClient(kgo.ClientID(name), kgo.ConsumerGroup(group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit())
	s.must(member.PollFetches(s.Context()).Err())
	return member
}

func (s *site) survey() broker.SourceSurvey {
	all, err := s.driver.Survey(s.Context(), []string{s.queue})
	s.must(err)
	s.must(all.Sources[0].Err)
	return all.Sources[0]
}

func (s *site) watch(period time.Duration) flow.Watch {
	watch := flow.Watcher{Sample: s.driver.Sample, For: period}.Watch(s.Context(), []string{s.queue})[s.queue]
	s.must(watch.Err)
	return watch
}

func TestStall_is_only_a_fact_before_five_minutes(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(2*time.Minute, 1)
		s.join(s.group, "worker-1")
		if seen := s.survey(); seen.Ready != 1 || !slices.Equal(seen.Clients, []broker.Client{{Name: "worker-1", Host: "127.0.0.1", Partitions: 3}}) {
			s.Errorf("one steady member is surveyed as %+v", seen)
		}
		if left, joined := s.watch(time.Second).Turnover(); left+joined > 0 {
			s.Errorf("%d members left a steady group, and %d joined", left, joined)
		}
		s.run(testenv.ExitOK, "doctor --queue $Q --fail-on info", "partition $T/0 stays at offset 0", "too early to tell", "!nothing found", "!HF135", "!not looked at")
		s.run(testenv.ExitOK, "parked $Q", "has not committed $T-0@0 yet", " old", "too early to tell", "!suspect")
	})
}

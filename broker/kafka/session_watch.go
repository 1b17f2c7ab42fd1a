package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/wait"
)

const topicCheckInterval = 5 * time.Second

// topicWatcher checks a session's topics, and trims its retry topic.
type topicWatcher struct {
	session  *session
	checkNow signal
}

// run ends a session whose topics or cluster are gone: the client would wait for them in silence.
func (w *topicWatcher) run() {
	s := w.session
	for answered := time.Now(); wait.Sleep(s.ctx, fetchWait); {
		select {
		case <-w.checkNow:
		case <-time.After(topicCheckInterval):
		case <-s.Done():
			return
		}
		if err := w.checkTopics(s.ctx); err == nil {
			w.trim(s.ctx)
			answered = time.Now()
		} else if errors.Is(err, broker.ErrDetached) || time.Since(answered) > topicCheckInterval+s.patience() {
			s.end(err)
		}
	}
}

// Probe implements [broker.Session].
func (s *session) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := s.watcher.checkTopics(ctx); err != nil {
		return err
	}
	return s.await(ctx, func() bool { return len(s.assigned.partitions) == 0 || time.Until(s.member.validUntil) > 0 })
}

func (w *topicWatcher) checkTopics(ctx context.Context) error {
	s := w.session
	infos, err := s.broker.cluster.describeTopics(ctx, s.topology.consumed()...)
	for _, info := range infos {
		if _, same := s.topology.kindOf("", info.id); errors.Is(info.err, broker.ErrMissing) || info.err == nil && !same {
			return fmt.Errorf("kafka: topic %s was deleted: %w", info.name, broker.ErrDetached)
		}
		w.noticeNewPartitions(info)
	}
	return err
}

// noticeNewPartitions saves their records the five minutes until the client would look by itself.
func (w *topicWatcher) noticeNewPartitions(info topicInfo) {
	s := w.session
	s.mu.Lock()
	client := s.client
	s.counts[info.name] = max(s.counts[info.name], len(info.partitions))
	s.mu.Unlock()
	if client != nil && len(info.partitions) > 0 {
		if leader, _, _ := client.PartitionLeader(info.name, int32(len(info.partitions)-1)); leader < 0 {
			client.ForceMetadataRefresh()
		}
	}
}

// trim deletes the settled copies from the retry topic, which has no retention. They would also run again if the group's
// offsets expired.
func (w *topicWatcher) trim(ctx context.Context) {
	s := w.session
	if !s.topology.topics[retryTopic].allows(kmsg.ACLOperationDelete) {
		return
	}
	var below kadm.Offsets
	s.mu.Lock()
	for _, p := range s.assigned.partitions {
		if p.kind == retryTopic && p.commit > p.trimmed {
			below.AddOffset(p.topic, p.index, p.commit, -1)
		}
	}
	s.mu.Unlock()
	if len(below) == 0 || w.checkTopics(ctx) != nil { // the request has no topic id, and would also trim a new topic
		return
	}
	ctx, cancel := s.broker.cluster.callContext(ctx)
	defer cancel()
	results, _ := s.broker.cluster.admin.DeleteRecords(ctx, below) // the next round tries again
	s.mu.Lock()
	defer s.mu.Unlock()
	results.Each(func(r kadm.DeleteRecordsResponse) {
		if p := s.assigned.partition(partitionID{r.Topic, r.Partition}); p != nil && r.Err == nil {
			p.trimmed = r.LowWatermark
		}
	})
}

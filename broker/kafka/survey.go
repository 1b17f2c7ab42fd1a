package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// stuckAge is the default of max.poll.interval.ms: no healthy consumer takes longer for a batch.
	stuckAge = 5 * time.Minute

	// stuckWatch is a little more than the default of auto.commit.interval.ms.
	stuckWatch = 6 * time.Second

	// surveyConcurrency is how many queues are examined at once. A cluster may have hundreds.
	surveyConcurrency = 8
)

// Survey implements [broker.Surveyor]. A queue is TOPIC/GROUP or a dead-letter topic. If a group is far
// behind, Survey watches its offsets for up to six seconds, to tell a stuck partition from a slow one.
func (b *Broker) Survey(ctx context.Context, queues []string) (broker.Survey, error) {
	if err := b.Login(ctx); err != nil {
		return broker.Survey{}, err
	}
	all := broker.Survey{Product: "Kafka", Sources: make([]broker.SourceSurvey, len(queues))}
	surveys := make([]*queueSurvey, len(queues))
	slots := make(chan struct{}, surveyConcurrency)
	var running sync.WaitGroup
	for i, queue := range queues {
		s := &queueSurvey{SourceSurvey: &all.Sources[i], broker: b}
		s.Queue = queue
		surveys[i] = s
		slots <- struct{}{}
		running.Go(func() {
			s.Err = s.examine(ctx)
			<-slots
		})
	}
	running.Wait()
	if err := ctx.Err(); err != nil { // that is no fault of the queues that came last
		return broker.Survey{}, err
	}
	var late []*queueSurvey
	for _, s := range surveys {
		all.Trouble = append(all.Trouble, s.trouble...)
		if len(s.late) > 0 {
			late = append(late, s)
		}
	}
	all.Trouble = slices.Compact(slices.Sorted(slices.Values(all.Trouble)))
	watchLatePartitions(ctx, late)
	return all, nil
}

// queueSurvey gathers the facts about one queue.
type queueSurvey struct {
	*broker.SourceSurvey
	broker  *Broker
	group   *sourceInfo
	ready   []*partitionLog // those that Ready counts
	late    []partitionHead // old, although the group has members
	trouble []string

	members groupMembers
	needs   sourceNeeds
}

// partitionHead is the first record of a partition that a group has not settled.
type partitionHead struct {
	partitionID
	offset int64
	age    time.Duration
}

// known notes err as a blind spot.
func (s *queueSurvey) known(what string, err error) bool {
	if err != nil {
		s.Unknown = append(s.Unknown, what+": "+err.Error())
	}
	return err == nil
}

func (s *queueSurvey) examine(ctx context.Context) error {
	q, err := s.broker.backlogOf(ctx, s.Queue)
	if err == nil {
		s.Ready, _, err = s.broker.logs.countWaiting(ctx, q.logs)
	}
	if err != nil {
		return err
	}
	if q.group == nil {
		s.Consumers = -1
		if s.broker.names.kindOf(s.Queue) == foreignTopic {
			s.examineDeadLetters(ctx, s.Queue)
		}
		return nil
	}
	s.group = q.group
	s.members = q.members
	s.Consumers = len(q.members)
	s.Unsettled = q.unsettled
	s.Detour = q.detour
	s.Unread = q.unread
	s.OtherClient = !q.detour || q.unread != ""
	if s.group.isShareGroup() {
		s.examineShareGroup(ctx)
		return nil
	}
	s.ready = slices.Clone(q.logs)
	logs := slices.DeleteFunc(q.logs, func(p *partitionLog) bool { return p.kind != foreignTopic })
	s.known("the age of waiting records", s.examineHeads(ctx, logs))
	if s.OtherClient && s.Consumers == 0 && s.Oldest < stuckAge && s.broker.cluster.onlyCommits(ctx, s.group.group) {
		s.Consumers = -1
	}
	for _, info := range s.group.topics {
		s.examineRetention(ctx, info.name, slices.DeleteFunc(slices.Clone(logs), func(p *partitionLog) bool { return p.topic != info.name }))
		s.examineReplicas(info)
	}
	s.needs = s.broker.cluster.needsOf(ctx, *s.group)
	s.examineOwnTopics(ctx)
	s.known("dead-letter topics", s.findDeadLetters(ctx))
	return nil
}

func (s *queueSurvey) findDeadLetters(ctx context.Context) error {
	topics, err := s.broker.cluster.listTopics(ctx)
	for _, topic := range s.group.topicNames() {
		found, unread := s.broker.failureQueuesAmong(ctx, topics, source{topic, s.group.group}.String())
		err = errors.Join(err, unread)
		for _, f := range found {
			if !f.Parked && !f.Held && !f.Retries {
				s.Dead = cmp.Or(s.Dead, f.Queue)
				s.examineDeadLetters(ctx, f.Queue)
			}
		}
	}
	return err
}

func (s *queueSurvey) examineHeads(ctx context.Context, logs []*partitionLog) error {
	var uncommitted []partitionHead
	for _, p := range logs {
		unsettled := *p
		unsettled.gone = offsetSet{{0, s.group.ledger(p.topic, p.partition).lowest()}}
		head, err := s.broker.logs.headOf(ctx, &unsettled)
		if err != nil {
			return err
		}
		if _, committed := s.group.commits.Lookup(p.topic, p.partition); !committed && s.isLate(head) {
			uncommitted = append(uncommitted, head)
			continue
		}
		if s.OtherClient && head.age > s.Oldest {
			s.Next = s.describeHead(head)
		}
		s.Oldest = max(s.Oldest, head.age)
		if s.isLate(head) {
			s.late = append(s.late, head)
		}
	}
	if len(uncommitted) > 0 {
		s.Unknown = append(s.Unknown, "whether old records wait in "+textfmt.Count(len(uncommitted), "partition")+
			": the group has no offset there, and may have started at the latest record. Or it fails on its first: "+s.howToWatch(uncommitted[0]))
	}
	return nil
}

// isLate is sooner true for another client, which may never give up on a record.
func (s *queueSurvey) isLate(head partitionHead) bool {
	return s.Consumers > 0 && (head.age > stuckAge || s.OtherClient && head.age > commitAge)
}

func (s *queueSurvey) howToWatch(head partitionHead) string {
	return s.describeHead(head) + ". To watch longer: holdfast park --dry-run --observe 2m " + textfmt.ShellOperands(s.Queue)
}

// headOf returns the first record that is not gone, or zero.
func (l logReader) headOf(ctx context.Context, logs ...*partitionLog) (head partitionHead, err error) {
	l.waitingIn(ctx, logs...)(func(r waitingRecord, failed error) bool {
		if err = failed; err == nil && r.Timestamp.UnixMilli() > 0 {
			head = partitionHead{partitionID{r.Topic, r.Partition}, r.Offset, max(time.Since(r.Timestamp), 0)}
		}
		return false
	})
	return head, err
}

// watchLatePartitions reports the late partitions whose offsets do not move.
func watchLatePartitions(ctx context.Context, surveys []*queueSurvey) {
	const interval = 500 * time.Millisecond
	began := time.Now()
	for len(surveys) > 0 && time.Since(began) < stuckWatch {
		if end, ok := ctx.Deadline(); ok && time.Until(end) < 3*interval || !wait.Sleep(ctx, interval) {
			for _, s := range surveys {
				s.known("stuck partitions", errors.New("there was no time to watch the offsets"))
			}
			return
		}
		surveys = slices.DeleteFunc(surveys, func(s *queueSurvey) bool {
			now, err := s.broker.cluster.describeQueue(ctx, s.group.source)
			s.late = slices.DeleteFunc(s.late, func(h partitionHead) bool { return now.ledger(h.topic, h.index).lowest() > h.offset })
			return !s.known("stuck partitions", err) || len(s.late) == 0
		})
	}
	for _, s := range surveys {
		for _, h := range s.late {
			text := s.describeHead(h)
			if h.age <= stuckAge {
				s.Unknown = append(s.Unknown, "whether a record blocks it: "+s.howToWatch(h))
				continue
			}
			if owner := s.members.ownerOf(h.partitionID); owner != "" {
				text += "; its owner is " + owner
			}
			s.Stuck = append(s.Stuck, text)
		}
	}
}

func (s *queueSurvey) describeHead(h partitionHead) string {
	return fmt.Sprintf("%s stays at offset %d, whose record is %s old", s.namePartition(h.partitionID), h.offset, textfmt.Age(h.age))
}

func (s *queueSurvey) namePartition(id partitionID) string {
	if id.topic != s.group.topic {
		return fmt.Sprintf("partition %d of topic %s", id.index, id.topic)
	}
	return fmt.Sprintf("partition %d", id.index)
}

func (s *queueSurvey) examineReplicas(info topicInfo) {
	for _, p := range info.partitions {
		if len(p.ISR) < len(p.Replicas) {
			s.trouble = append(s.trouble, fmt.Sprintf("topic %s: only %d of the %d replicas of partition %d are in sync", info.name, len(p.ISR), len(p.Replicas), p.Partition))
			return
		}
	}
}

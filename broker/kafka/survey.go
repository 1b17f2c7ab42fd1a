package kafka

// A survey is the status report from which holdfast doctor works. It has facts about each queue, which is a consumer
// group on a topic (TOPIC/GROUP), or a dead-letter topic. A fact that cannot be found out, as for a missing grant, does
// not fail the survey: queueSurvey.known lists it as unknown. If the backlog cannot be counted, that queue gets an
// error.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// surveyConcurrency is how many queues are examined at once. A cluster may have hundreds.
const surveyConcurrency = 8

var _ queues.QuickSurveyor = (*Broker)(nil)

// Survey implements [broker.Surveyor]. A queue is TOPIC/GROUP or a dead-letter topic. If old records wait for a
// running group, Survey watches its offsets and members for up to six seconds, to tell a stuck partition from a slow one.
func (b *Broker) Survey(ctx context.Context, names []string) (broker.Survey, error) {
	all, surveys, err := b.examineQueues(ctx, names)
	if err == nil {
		b.watchLateQueues(ctx, surveys)
	}
	return all, err
}

// QuickSurvey is [Broker.Survey] without watching the offsets. It is for Holdfast's own commands.
func (b *Broker) QuickSurvey(ctx context.Context, names []string) (broker.Survey, error) {
	all, _, err := b.examineQueues(ctx, names)
	return all, err
}

// examineQueues examines several queues at once. It also returns each queue's working state, which points into the
// survey.
func (b *Broker) examineQueues(ctx context.Context, names []string) (broker.Survey, []*queueSurvey, error) {
	if err := b.Login(ctx); err != nil {
		return broker.Survey{}, nil, err
	}
	all := broker.Survey{Product: "Kafka", Sources: make([]broker.SourceSurvey, len(names))}
	surveys := make([]*queueSurvey, len(names))
	slots := make(chan struct{}, surveyConcurrency)
	var running sync.WaitGroup
	for i, queue := range names {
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
		return broker.Survey{}, nil, err
	}
	for _, s := range surveys {
		all.Trouble = append(all.Trouble, s.problems...)
	}
	all.Trouble = slices.Compact(slices.Sorted(slices.Values(all.Trouble)))
	return all, surveys, nil
}

// queueSurvey gathers the facts about one queue.
type queueSurvey struct {
	*broker.SourceSurvey
	broker   *Broker
	group    *sourceInfo
	ready    []*partitionLog // the partitions whose waiting records SourceSurvey.Ready counts
	late     []partitionHead // first unsettled records that are old, although the group has members
	problems []string        // of the cluster rather than of this queue

	members groupMembers
	needs   sourceNeeds // what the driver's topics must offer
}

// known reports whether err is nil. Otherwise it notes what could not be found out.
func (s *queueSurvey) known(what string, err error) bool {
	if err != nil {
		s.Unknown = append(s.Unknown, what+": "+err.Error())
	}
	return err == nil
}

// examine gathers the facts about the queue, except those that need a watch. It fails if the backlog cannot be counted.
func (s *queueSurvey) examine(ctx context.Context) error {
	q, err := s.broker.backlogOf(ctx, s.Queue)
	if err == nil {
		s.Ready, _, err = s.broker.logs.countWaiting(ctx, q.logs)
	}
	if err != nil {
		return err
	}
	if q.group == nil { // it is a topic
		s.Consumers = -1 // unknown
		// A topic that is not one of the driver's own (retry, hold or parked) is taken for a dead-letter topic.
		if s.broker.names.kindOf(s.Queue) == appTopic {
			s.examineDeadLetters(ctx, s.Queue)
		}
		return nil
	}
	s.group = q.group
	s.members = q.members
	s.Consumers = len(q.members)
	s.Clients = q.members.clients(s.group.topicNames())
	s.Unsettled = q.unsettled
	s.Detour = q.hasRetryTopic // retries and replays wait in a topic that only Holdfast's consumers read
	s.Unread = q.unread        // why the present members would not get them, or ""
	// Holdfast's consumers have a retry topic, and read it. Otherwise the group is taken to use another client.
	s.OtherClient = !q.hasRetryTopic || q.unread != ""
	if s.group.isShareGroup() {
		s.examineShareGroup(ctx)
		return nil
	}
	s.known("open transactions", s.examineTransactions(ctx, q))
	// The checks of heads and of retention below leave out the driver's own topics. DeleteFunc overwrites q.logs, so
	// s.ready needs a copy.
	s.ready = slices.Clone(q.logs)
	logs := slices.DeleteFunc(q.logs, func(p *partitionLog) bool { return p.kind != appTopic })
	s.known("the age of waiting records", s.examineHeads(ctx, logs))
	if s.mayRunWithoutMembers(ctx) {
		s.Consumers = -1 // unknown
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

// mayRunWithoutMembers recognises a client such as Flink, which commits without joining its group. Such a client may be
// running although the group is empty, provided that its oldest waiting record is younger than stallAge.
func (s *queueSurvey) mayRunWithoutMembers(ctx context.Context) bool {
	if !s.OtherClient || s.Consumers > 0 {
		return false
	}
	return s.Oldest < stallAge && s.broker.cluster.onlyCommits(ctx, s.group.group)
}

// findDeadLetters examines the dead-letter topics that other libraries keep for the queue, and notes the first in
// s.Dead.
func (s *queueSurvey) findDeadLetters(ctx context.Context) error {
	topics, err := s.broker.cluster.listTopics(ctx)
	for _, topic := range s.group.topicNames() {
		found, findErr := s.broker.failureQueuesAmong(ctx, topics, source{topic, s.group.group}.String())
		err = errors.Join(err, findErr)
		for _, f := range found {
			if !f.Parked && !f.Held && !f.Retries { // it is not one of the driver's topics
				s.Dead = cmp.Or(s.Dead, f.Queue)
				s.examineDeadLetters(ctx, f.Queue)
			}
		}
	}
	return err
}

// examineReplicas reports the first partition of a topic that has a replica out of sync. ISR lists those in sync.
func (s *queueSurvey) examineReplicas(info topicInfo) {
	for _, p := range info.partitions {
		if len(p.ISR) < len(p.Replicas) {
			s.problems = append(s.problems, fmt.Sprintf("topic %s: only %d of the %d replicas of partition %d are in sync", info.name, len(p.ISR), len(p.Replicas), p.Partition))
			return
		}
	}
}

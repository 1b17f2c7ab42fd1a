package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// This file has a session's life in its consumer group: joining, rebalances and leaving. The members read the
// application's topics, and also the driver's retry and hold topics. On the driver's topics, each commit of a member
// has a ledger in its metadata, even an empty one. So a commit without one is somebody else's.

// prepareJoin chooses the assignor (the rule by which the group divides its partitions), and undoes a reset of the
// offsets. It runs just before the session joins, which may be long after the session was opened.
func (s *session) prepareJoin(ctx context.Context) error {
	group, err := s.broker.cluster.describeGroup(ctx, s.topology.group)
	if err != nil {
		return err
	}
	s.member.assignor = group.assignorToOffer(s.broker.conf.Assignor)
	s.member.guessedAssignor = s.broker.conf.Assignor == "" && group.protocol == "" // so it offers the default
	// Kafka refuses a reset while the group has members. An earlier reset was for the first of them to undo.
	if len(group.members) > 0 {
		return nil
	}
	return s.undoReset(ctx)
}

// undoReset moves the group back to the start of the driver's topics, if somebody else has set their offsets.
// kafka-consumer-groups.sh --reset-offsets --all-topics does that, and would skip the copies that wait. Finished copies
// normally do not run again, because they were deleted from the retry topic (trimmed), or have tombstones in the hold
// topic. A retry topic that this user may not trim is left alone, because it still has its finished copies.
func (s *session) undoReset(ctx context.Context) error {
	c := s.broker.cluster
	commits, err := c.groupOffsets(ctx, s.topology.group)
	if err != nil {
		return err
	}
	var starts kadm.Offsets
	for name, partitions := range commits {
		topic := s.topology.consumed[name]
		if topic == nil {
			continue
		}
		canRewind := topic.kind == holdTopic || topic.trimmable // only a retry topic is trimmable
		if !canRewind {
			continue
		}
		if !slices.ContainsFunc(slices.Collect(maps.Values(partitions)), lacksLedger) {
			continue
		}
		logs, err := s.broker.logs.list(ctx, name) // each partition's range of offsets, which begins at from
		if err != nil {
			return err
		}
		for _, p := range logs {
			if lacksLedger(partitions[p.partition]) {
				starts.Add(kadm.Offset{Topic: name, Partition: p.partition, At: p.from, LeaderEpoch: noLeaderEpoch, Metadata: emptyLedger(p.from)})
			}
		}
	}
	if len(starts) == 0 {
		return nil
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	results, err := c.admin.CommitOffsets(ctx, s.topology.group, starts)
	err = cmp.Or(err, results.Error())
	if groupHasMembers(err) { // another member has done the same, and joined
		return nil
	}
	if err != nil {
		return s.member.explain(err)
	}
	return nil
}

// lacksLedger reports whether a commit on one of the driver's topics seems to be somebody's reset. An offset of 0 or
// less skips nothing, and does not count. An early version of the driver also committed without a ledger. Undoing its
// commits does no harm, because it has deleted the copies that it has finished.
func lacksLedger(commit kadm.OffsetResponse) bool {
	return commit.At > 0 && !hasLedger(commit.At, commit.Metadata)
}

// groupHasMembers reports whether a commit from outside was refused because the group has members. Kafka has no error
// of its own for that, and treats the sender as a member that is unknown or out of date.
func groupHasMembers(err error) bool {
	return isAny(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress)
}

// join starts the member's client and goroutines. The lock is held.
func (s *session) join() error {
	conf := s.broker.conf
	// The client outlives the session by leaveTimeout, for the last commit and to leave the group.
	ctx, cancel := wait.GracePeriod(s.ctx, leaveTimeout)
	// Rungs are the different retry delays, each of which has a retry partition.
	options := slices.Concat(balancerOptions(s.member.assignor, s.broker.names, len(s.sub.Rungs)), []kgo.Opt{
		kgo.WithContext(ctx), kgo.ConsumerGroup(s.topology.group), kgo.ConsumeTopics(s.topology.consumed.names()...),
		// The session commits by itself, and no rebalance may come between a poll and the buffering of its records.
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		// The ledger must move past the control records that end transactions.
		kgo.KeepControlRecords(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),   // the default skips the records of a log that ends before the group's offset
		kgo.WithHooks(&s.commits.lostAnswer, &s.fetchSizer), // these notice unanswered commits, and measure fetches
		// These are the first limits only: fetchSizer adapts the sizes, and the dialer's connections lengthen the wait.
		kgo.FetchMaxWait(fetchWait), kgo.FetchMaxBytes(firstFetchBytes), kgo.FetchMaxPartitionBytes(firstFetchPartitionBytes),
		kgo.Dialer(s.fetchWaits.around(conf.dialForLogin)),
		// In a rebalance, the member needs time for its running handlers, and then for a commit.
		kgo.SessionTimeout(conf.SessionTimeout), kgo.RebalanceTimeout(conf.RevokeTimeout + conf.CallTimeout),
		kgo.HeartbeatInterval(min(conf.SessionTimeout/10, time.Second)), // a member hears of a rebalance by its heartbeat
		kgo.OnPartitionsAssigned(s.member.onAssigned), kgo.OnOffsetsFetched(s.member.onOffsetsFetched), kgo.AdjustFetchOffsetsFn(s.member.fetchOffsets),
		kgo.OnPartitionsRevoked(s.member.onRevoked), kgo.OnPartitionsLost(s.member.onLost),
	})
	if conf.InstanceID != "" {
		// Each session of this process needs an id of its own, so one is derived from the configured id.
		s.member.instanceID = new(s.broker.sessions.instanceID(s, conf.InstanceID))
		options = append(options, kgo.InstanceID(*s.member.instanceID))
	}
	var err error
	if s.client, err = s.broker.cluster.newClient(options...); err != nil {
		cancel()
		return err
	}
	s.goroutines.Go(s.fetchLoop)
	s.goroutines.Go(s.watcher.run)   // checks the topics, and deletes finished copies
	s.goroutines.Go(s.holds.run)     // notices held copies that an operator has removed
	s.goroutines.Go(s.forwarder.run) // moves due copies to the members that should run them
	s.goroutines.Go(s.tails.run)
	s.goroutines.Go(s.pager.run)
	s.goroutines.Go(s.notes.run)
	s.goroutines.Go(s.retention.run)
	// This one reports the outcomes of replayed messages.
	s.goroutines.Go(func() { s.SendUntil(s.Done(), s.broker.sendReceipts) })
	s.goroutines.Go(func() {
		defer cancel()
		defer context.AfterFunc(s.broker.ctx, cancel)() // closing the Broker ends the client's extra time
		s.commits.run(ctx)                              // returns after the session's last commit
		s.client.Close()
		if errors.Is(s.Err(), broker.ErrClosed) { // after a clean close, delete the copies that the last commit has settled
			s.watcher.trim(ctx)
		}
	})
	return nil
}

// explainGroup explains why a member cannot join or commit. It adds advice, and a class by which the consumer decides
// what to do: ErrConfig needs a person, and ErrDetached a new session.
func explainGroup(group string, err error) error {
	what := fmt.Sprintf("group %q", group)
	class, advice := broker.ErrConfig, ""
	switch {
	case isAny(err, kerr.InconsistentGroupProtocol, kerr.UnsupportedAssignor):
		advice = "its members use another assignor: remove assignor from the URL to adopt theirs, if it is range, roundrobin or KafkaJS's, or stop them first"
	case isAny(err, kerr.InvalidSessionTimeout):
		advice = "session_timeout must be within the broker's group.min.session.timeout.ms and group.max.session.timeout.ms"
	case isAny(err, kerr.FencedInstanceID):
		advice = "another process has joined with the same instance id: give each its own"
	case isAny(err, kerr.OffsetMetadataTooLarge):
		advice = "raise the broker's offset.metadata.max.bytes to its default, 4096"
	case isAny(err, kerr.GroupAuthorizationFailed):
		return &setupError{classify(what, err), []string{grantCommand("group", group, "Read")}}
	case isAny(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.FencedMemberEpoch, kerr.GroupIDNotFound), isUnknownTopic(err):
		class = broker.ErrDetached
		advice = "this member has lost its partitions"
	default:
		return classify(what, err)
	}
	return fmt.Errorf("kafka: %s: %s: %w: %w", what, advice, class, err)
}

// This section has the callbacks through which the Kafka client tells a session of rebalances. With each new partition,
// the session reads its ledger from the group's commit. Before a partition goes, it commits that ledger once more.

// assignment has the partitions of a session, whose lock guards it.
type assignment struct {
	partitions       []*partition // the driver's own topics (retry and hold) first, and then the application's
	sourcePartitions int          // how many of them are of the application's topics
	turn             int          // the index of the partition from which records are taken next

	byID map[partitionID]*partition
}

// partition returns an assigned partition, or nil.
func (a *assignment) partition(id partitionID) *partition {
	return a.byID[id]
}

// set replaces the partitions. It sorts list in place and keeps it.
func (a *assignment) set(list []*partition) {
	slices.SortFunc(list, func(p, q *partition) int {
		// Kinds descend, so that appTopic, which is "", comes last.
		return cmp.Or(cmp.Compare(q.kind, p.kind), cmp.Compare(p.topic, q.topic), cmp.Compare(p.index, q.index))
	})
	a.partitions = list
	a.sourcePartitions = 0
	a.byID = make(map[partitionID]*partition, len(list))
	for _, p := range list {
		a.byID[p.partitionID] = p
		if p.kind == appTopic {
			a.sourcePartitions++
		}
	}
}

// groupMember follows a session's membership of its group through rebalances.
type groupMember struct {
	session *session

	// Set before it joins.
	instanceID      *string // of a static member, which keeps its partitions through a restart
	assignor        string  // the rule by which the group divides its partitions
	guessedAssignor bool    // none is configured, and the coordinator has named none

	// adding is held while new partitions are prepared. The client can revoke them meanwhile, which must wait.
	adding sync.Mutex

	// The session's lock guards these.
	id         string    // empty until it has joined
	validUntil time.Time // the coordinator cannot have dropped the member before then
	lost       bool      // the coordinator has dropped it
}

// onAssigned notes the member's id, and forgets who owned which partition. It ends the session if the client has joined
// again under a new id, because others may have had its partitions meanwhile.
func (m *groupMember) onAssigned(_ context.Context, client *kgo.Client, _ map[string][]int32) {
	s := m.session
	s.fetchWaits.noteChange() // fetches stay short during a rebalance, so that a new partition is read soon
	id, _ := client.GroupMetadata()
	s.mu.Lock()
	m.id = cmp.Or(m.id, id) // keeps the first id
	replaced := m.id != id
	s.forwarder.routes = routes{}  // it sends retries to the owners of their source partitions
	clear(s.forwarder.unreadSince) // how long retries have waited for a reader of their topic
	s.commits.dueNow()
	s.watcher.checkNow.raise() // the rebalance may be due to new partitions, so check the topics
	s.broadcast()
	s.mu.Unlock()
	if replaced {
		s.end(m.explain(kerr.UnknownMemberID))
	}
}

// onOffsetsFetched adds the newly assigned partitions, when the client has fetched their commits.
func (m *groupMember) onOffsetsFetched(_ context.Context, _ *kgo.Client, resp *kmsg.OffsetFetchResponse) error {
	s := m.session
	m.adding.Lock()
	defer m.adding.Unlock()
	var added []*partition
	for _, group := range resp.Groups {
		for _, t := range group.Topics {
			for _, commit := range t.Partitions {
				p, err := m.takeOver(t, commit)
				if err != nil {
					return err
				}
				if p != nil {
					added = append(added, p)
				}
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.assigned.set(append(s.assigned.partitions, added...))
	s.commits.dueNow()
	if slices.ContainsFunc(added, func(p *partition) bool { return !p.paged.isEmpty() }) {
		s.notes.wake.raise()
		s.pager.wake.raise()
	}
	return nil
}

// takeOver returns a partition with the ledger of its commit, or nil if the session has it already.
func (m *groupMember) takeOver(t kmsg.OffsetFetchResponseGroupTopic, commit kmsg.OffsetFetchResponseGroupTopicPartition) (*partition, error) {
	s := m.session
	metadata := *cmp.Or(commit.Metadata, new("")) // it may be nil
	p, err := m.partitionOf(t, commit, metadata)
	paged, isPaged := decodePagedCommit(commit.Offset, metadata)
	if p == nil || !isPaged || p.kind != appTopic {
		return p, err
	}
	keys, err := s.broker.logs.pagedKeysOf(s.ctx, paged)
	switch {
	case errors.Is(err, errPageMissing):
		s.notices.notify(broker.NoticeWarning, fmt.Sprintf("partition %d of topic %s: %v, so all records from offset %d on run again, also after newer ones of their keys",
			p.index, p.topic, err, commit.Offset))
		return p, nil
	case err != nil:
		return nil, err
	}
	return newPagedPartition(p.partitionID, paged, keys), nil
}

// partitionOf is takeOver without reading pages.
func (m *groupMember) partitionOf(t kmsg.OffsetFetchResponseGroupTopic, commit kmsg.OffsetFetchResponseGroupTopicPartition, metadata string) (*partition, error) {
	s := m.session
	s.mu.Lock()
	defer s.mu.Unlock()
	topic := s.topology.consumed.find(t.Topic, t.TopicID) // the answer has either the name or the id
	if topic == nil {
		return nil, kerr.UnknownTopicID
	}
	id := partitionID{topic.name, commit.Partition}
	if commit.ErrorCode != 0 || s.assigned.partition(id) != nil {
		return nil, kerr.ErrorForCode(commit.ErrorCode) // nil for the code 0
	}
	l := decodeLedger(commit.Offset, metadata)
	// If nothing is committed, begin at the offset that was chosen when the session was opened. A partition that was
	// added since has none, and begins at 0.
	if commit.Offset < 0 {
		l.next = s.topology.start[id]
	}
	topic.partitions = max(topic.partitions, int(id.index)+1) // the topic may have grown since it was described
	return newPartition(id, topic.kind, l), nil
}

// fetchOffsets makes the client start each new partition at the first open record of its ledger (p.read).
func (m *groupMember) fetchOffsets(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	s := m.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for topic, partitions := range offsets {
		for index := range partitions {
			p := s.assigned.partition(partitionID{topic, index})
			if p == nil {
				return nil, fmt.Errorf("the coordinator sent no offset for partition %d of topic %s", index, topic)
			}
			partitions[index] = kgo.NewOffset().At(p.read)
		}
	}
	return offsets, nil
}

// onRevoked hands partitions over: it takes back the records that have not started, and waits up to RevokeTimeout for
// the others. It then commits the ledgers, and only after that drops the partitions from the session.
func (m *groupMember) onRevoked(ctx context.Context, _ *kgo.Client, revoked map[string][]int32) {
	s := m.session
	s.fetchWaits.noteChange()
	if len(revoked) == 0 {
		return
	}
	m.adding.Lock()
	s.mu.Lock()
	for _, p := range s.assigned.partitions {
		p.revoking = slices.Contains(revoked[p.topic], p.index)
	}
	s.mu.Unlock()
	m.adding.Unlock()

	limited, cancel := context.WithTimeout(ctx, s.broker.conf.RevokeTimeout)
	defer cancel()
	running := 0
	waitErr := s.await(limited, func() bool {
		running = m.recallRevoked() // anew after each change of the session
		return running == 0
	})
	if waitErr != nil && s.ctx.Err() == nil {
		s.notices.warn("%d records were still running %v after their partitions were revoked, and run again at the next owner; "+
			"raise revoke_timeout above the time of the slowest handler", running, s.broker.conf.RevokeTimeout)
	}

	s.mu.Lock()
	s.recall((*delivery).revoked) // take back the deliveries that have outlasted the wait
	wanted := s.commits.begun + 1 // the number of the next commit, the first that has the final ledgers
	s.commits.dueNow()
	s.mu.Unlock()
	err := s.await(context.Background(), func() bool {
		if s.commits.confirmed < wanted {
			return false
		}
		// Drop the partitions under the same hold of the lock that has seen the commit confirmed.
		s.assigned.set(slices.DeleteFunc(s.assigned.partitions, func(p *partition) bool {
			if p.revoking {
				s.setPaused(p, false) // a full buffer pauses it, and the client would remember that if it came back
			}
			return p.revoking
		}))
		return true
	})
	if err != nil { // the session has ended
		<-s.commits.over // its last commit must come before the next owner's first
	}
}

// recallRevoked takes back the deliveries of revoked partitions that have not started. It counts the others, and the
// copies of those partitions that are on their way to another member. The lock is held.
func (m *groupMember) recallRevoked() (running int) {
	m.session.recall(func(d *delivery) bool {
		if d.revoked() && d.state >= stateStarted {
			running++
		}
		return d.revoked() && d.state < stateStarted
	})
	for _, p := range m.session.assigned.partitions {
		if p.revoking {
			running += p.forwarding
		}
	}
	return running
}

// onLost notes that the member is out of the group, which keeps further records from starting. The client reports the
// reason through a fetch a moment later, if it has one, and that ends the session. Otherwise the next commit does,
// within a second.
func (m *groupMember) onLost(context.Context, *kgo.Client, map[string][]int32) {
	s := m.session
	s.mu.Lock()
	defer s.mu.Unlock()
	m.lost = true
	s.commits.wakeBy(time.Now().Add(time.Second))
}

// explain is explainGroup, except that a wrong guess of the assignor is no fault of the configuration. The coordinator
// names no assignor during a rebalance. ErrDetached makes the consumer open a new session, which asks again.
func (m *groupMember) explain(err error) error {
	group := m.session.topology.group
	if m.guessedAssignor && errors.Is(err, kerr.InconsistentGroupProtocol) {
		return fmt.Errorf("kafka: group %q was rebalancing, and uses another assignor: %w: %w", group, broker.ErrDetached, err)
	}
	return explainGroup(group, err)
}

// A consumer that cannot work may leave its group, so that healthy members get its partitions. That only helps if there
// are other members, and if they succeed. This section finds that out from the group's commits. A failed record is
// settled too, but leaves a copy in one of the driver's topics. So the successes are the settled records minus the
// copies.

var _ optional.Member = (*session)(nil)

// Joined implements [optional.Member].
func (s *session) Joined() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member.id != ""
}

// Peers implements [optional.Member]. It counts the other members that may read the source, the group's successes
// (Progress), and the records that it has settled in the source (Taken).
func (s *session) Peers(ctx context.Context) (peers optional.Peers, err error) {
	members, err := s.broker.cluster.describeMembers(ctx, s.topology.group)
	if err != nil {
		return peers, err
	}
	commits, err := s.broker.cluster.groupOffsets(ctx, s.topology.group)
	if err != nil {
		return peers, err
	}
	copies, err := s.countCopies(ctx) // after the commits, so that a copy under way never looks like a success
	peers.Progress = -copies
	s.mu.Lock()
	defer s.mu.Unlock()
	isSource := func(topic string) bool { return s.topology.consumed.sourcePartitions(topic) > 0 }
	for _, m := range members {
		rebalancing := len(m.topics) == 0
		if m.id != s.member.id && (rebalancing || slices.ContainsFunc(m.topics, isSource)) {
			peers.Members++
		}
	}
	for topic, partitions := range commits {
		for _, commit := range partitions {
			settled := decodeLedger(commit.At, commit.Metadata).countSettled()
			if paged, isPaged := decodePagedCommit(commit.At, commit.Metadata); isPaged {
				settled = paged.rest.countSettled() - paged.records
			}
			if s.topology.consumed[topic] != nil {
				peers.Progress += settled
			}
			if isSource(topic) {
				peers.Taken += settled
			}
		}
	}
	return peers, err
}

// countCopies returns how many records were ever written to the queue's retry, hold and parked topics.
func (s *session) countCopies(ctx context.Context) (copies int64, _ error) {
	for _, topic := range s.topology.own {
		logs, err := s.broker.logs.list(ctx, topic.name)
		if err != nil {
			return 0, err
		}
		for _, p := range logs {
			copies += p.to
		}
	}
	return copies, nil
}

package kafka

// This section has the callbacks through which the Kafka client tells a session of rebalances. With each new partition,
// the session reads its ledger from the group's commit. Before a partition goes, it commits that ledger once more.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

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
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range resp.Groups {
		for _, t := range group.Topics {
			topic := s.topology.consumed.find(t.Topic, t.TopicID) // the answer has either the name or the id
			if topic == nil {
				return kerr.UnknownTopicID
			}
			for _, commit := range t.Partitions {
				if err := m.addPartition(topic, commit); err != nil {
					return err
				}
			}
		}
	}
	s.commits.dueNow()
	return nil
}

// addPartition adds a partition with the ledger of its commit, unless the session has it already. The lock is held.
func (m *groupMember) addPartition(topic *consumedTopic, commit kmsg.OffsetFetchResponseGroupTopicPartition) error {
	s := m.session
	id := partitionID{topic.name, commit.Partition}
	if commit.ErrorCode != 0 || s.assigned.partition(id) != nil {
		return kerr.ErrorForCode(commit.ErrorCode) // nil for the code 0
	}
	l := decodeLedger(commit.Offset, *cmp.Or(commit.Metadata, new(""))) // the metadata may be nil
	// If nothing is committed, begin at the offset that was chosen when the session was opened. A partition that was
	// added since has none, and begins at 0.
	if commit.Offset < 0 {
		l.next = s.topology.start[id]
	}
	topic.partitions = max(topic.partitions, int(id.index)+1) // the topic may have grown since it was described
	s.assigned.set(append(s.assigned.partitions, newPartition(id, topic.kind, l)))
	return nil
}

// fetchOffsets makes the client start each new partition at the lowest unsettled offset of its ledger (p.read).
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
	s.mu.Lock()
	for _, p := range s.assigned.partitions {
		p.revoking = slices.Contains(revoked[p.topic], p.index)
	}
	s.mu.Unlock()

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

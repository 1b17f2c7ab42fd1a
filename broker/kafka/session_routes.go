package kafka

// This section decides whether a due copy runs here, or to which retry partition it is forwarded.

import (
	"time"
)

// routesMaxAge is how long the coordinator's answer is used. It bounds how long copies go to a former owner, who
// forwards them again.
const routesMaxAge = time.Second

// routes is what the group's coordinator last said about the owners of partitions.
type routes struct {
	readAt   time.Time
	owners   map[partitionID]memberInfo // of the other members' partitions
	assigned int                        // how many partitions of the session's retry topic have an owner
	refused  bool                       // the question has failed for good, as without a grant
}

// newRoutes indexes members. self is this member's id, and retry the name of its retry topic.
func newRoutes(members groupMembers, self, retry string) routes {
	r := routes{readAt: time.Now(), owners: map[partitionID]memberInfo{}}
	for _, m := range members {
		r.assigned += len(m.assigned[retry])
		if m.id == self { // the session knows its own partitions better
			continue
		}
		for topic, partitions := range m.assigned {
			for _, index := range partitions {
				r.owners[partitionID{topic, index}] = m
			}
		}
	}
	return r
}

// The session's lock is held in the rest of this section.

// retryLayout says what the partitions of a retry topic are for: replays, one for each retry delay (rung), and the rest
// for forwarded copies, which are due.
func (s *session) retryLayout(topic string) retryLayout {
	return retryLayout{s.topology.consumed[topic].partitions, len(s.sub.Rungs)}
}

// route is what a member does with a due record.
type route uint8

const (
	routeUnknown route = iota // it waits: its home is between two owners or has no reader, or the coordinator must be asked
	routeHere
	routeForward
	routeUnreachable // its home's owner is unknown for good, or has no retry partition; so it runs here
)

// routeOf decides what to do with the due record e of partition p. With routeForward it also returns where to. It
// updates forwarder.unreadSince, which times the topics whose copies nobody can take.
func (s *session) routeOf(p *partition, e *entry, now time.Time) (_ route, to partitionID) {
	if e.home == (partitionID{}) || e.immovable { // it is no copy, or is too large to be forwarded
		return routeHere, to
	}
	if home := s.assigned.partition(e.home); home != nil {
		return s.routeAtHome(p, home)
	}
	known := s.forwarder.routes
	if now.Sub(known.readAt) > routesMaxAge {
		return routeUnknown, to
	}
	// A negative index means that the home's partition is not known: this member does not read the topic, and so cannot
	// hash the key to one. Any reader of the topic can, so use the owner of partition 0.
	owner, hasOwner := known.owners[partitionID{e.home.topic, max(e.home.index, 0)}]
	if to, ok := s.retryPartitionOf(owner, e.home); ok { // not ok without an owner
		delete(s.forwarder.unreadSince, e.home.topic)
		return routeForward, to
	}
	if s.topology.consumed.sourcePartitions(e.home.topic) == 0 { // this member does not read the topic
		return s.routeUnread(e.home.topic, hasOwner, now)
	}
	// The owner cannot be reached now. Wait if a rebalance may change that. One is under way if only some retry
	// partitions have an owner, or if the coordinator has answered and the home has none.
	retryPartitionsMoving := known.assigned > 0 && known.assigned < s.retryLayout(s.topology.own[retryTopic].name).partitions
	betweenOwners := !hasOwner && !known.refused
	if betweenOwners || retryPartitionsMoving {
		return routeUnknown, to
	}
	return routeUnreachable, to
}

// routeAtHome routes a copy in partition p whose home this member owns. It runs here, unless the home is being revoked.
//
// A replay (a dead letter that an operator has sent back) is an exception. Earlier replays may have been forwarded to
// this member before a rebalance, and one that ran at once could pass them. So it is forwarded to the same place: the
// retry partition for the due copies of its home, if this member has that. A source with one partition is exempt, and
// normally has no such retry partition.
func (s *session) routeAtHome(p, home *partition) (_ route, to partitionID) {
	if home.revoking {
		return routeUnknown, to
	}
	isReplay := p.kind == retryTopic && p.index == replayPartition
	if !isReplay || s.topology.consumed.sourcePartitions(home.topic) == 1 {
		return routeHere, to
	}
	retry := s.topology.own[retryTopic].name
	due, ok := s.retryLayout(retry).dueFor(home.index)
	if ok && s.assigned.partition(partitionID{retry, due}) != nil {
		return routeForward, partitionID{retry, due}
	}
	return routeHere, to
}

// retryPartitionOf finds a retry partition of owner that takes copies for home. A group has one retry topic for each
// source topic that it reads by itself, and one for all that it reads by a list or a pattern. During a deploy that
// changes from one form to the other, owner may read only one of the two. This session's own retry topic is preferred.
func (s *session) retryPartitionOf(owner memberInfo, home partitionID) (to partitionID, ok bool) {
	owned := owner.assigned[s.topology.own[retryTopic].name]
	if len(owned) > 0 && (s.topology.isMultiTopic() || home.topic == s.topology.topic) { // its own serves home
		retry := s.topology.own[retryTopic].name
		return partitionID{retry, s.retryLayout(retry).choose(owned, max(home.index, 0))}, true // an unknown index is 0
	}
	for name, owned := range owner.assigned {
		topic := s.topology.consumed[name]
		if len(owned) == 0 || topic == nil || topic.kind != retryTopic {
			continue
		}
		if topic.copiesOf == groupTopics || topic.copiesOf == home.topic { // it serves the whole list, or this topic
			return partitionID{name, s.retryLayout(name).choose(owned, max(home.index, 0))}, true
		}
	}
	return to, false
}

// routeUnread routes a copy from a topic that this member does not read, when no other member can take it. The copy may
// be for another handler, so it waits for a member that reads the topic: as long as a hold (the wait for a dependency
// that is down), and at least outageTimeout. Then it goes to the parked topic, for a person, or it would wait unseen
// for ever.
func (s *session) routeUnread(topic string, hasOwner bool, now time.Time) (_ route, to partitionID) {
	// If the queue's list or pattern includes the topic and nobody reads it, it has been deleted. Waiting would not
	// help.
	if s.selects(topic) && !hasOwner {
		return routeHere, to
	}
	since, waiting := s.forwarder.unreadSince[topic]
	if !waiting {
		s.forwarder.unreadSince[topic] = now
	}
	if !waiting || now.Sub(since) < max(s.sub.Hold, s.outageTimeout()) {
		return routeUnknown, to
	}
	// The parked topic is that of */GROUP, the queue of all topics that the group reads. It has one partition.
	return routeForward, partitionID{s.broker.names.topic(s.topology.wholeGroup(), parkedTopic), 0}
}

// runsHere reports whether this member may deliver a due record. If the record's route is any but routeHere, it wakes
// the forwarder, which moves it, asks for its owner, or warns.
func (s *session) runsHere(p *partition, e *entry, now time.Time) bool {
	r, _ := s.routeOf(p, e, now)
	if r == routeUnreachable {
		s.forwarder.unreachableHome = e.home
	}
	if r != routeHere {
		s.forwarder.wake.raise()
	}
	return r == routeHere || r == routeUnreachable
}

package kafka

import (
	"time"
)

// routesMaxAge bounds how long copies go to a former owner, who forwards them again.
const routesMaxAge = time.Second

// routes is what the coordinator last said about the owners of source partitions.
type routes struct {
	readAt     time.Time
	retryParts map[partitionID][]int32 // those of each source partition's owner
	assigned   int                     // how many retry partitions have an owner
	refused    bool                    // the coordinator will not say
}

func newRoutes(members groupMembers, self, retry string) routes {
	r := routes{readAt: time.Now(), retryParts: map[partitionID][]int32{}}
	for _, m := range members {
		r.assigned += len(m.assigned[retry])
		if m.id == self { // it knows better which partitions it has
			continue
		}
		for topic, partitions := range m.assigned {
			for _, index := range partitions {
				r.retryParts[partitionID{topic, index}] = m.assigned[retry]
			}
		}
	}
	return r
}

// retryLayout needs the lock.
func (s *session) retryLayout() retryLayout {
	return retryLayout{s.counts[s.topology.topics[retryTopic].name], len(s.sub.Rungs)}
}

// route is what a member does with a due record.
type route uint8

const (
	routeUnknown route = iota // its home is between two owners, or the coordinator must be asked
	routeHere
	routeForward
	routeNoWay // its owner reads no retry partition, so it runs here
)

// routeOf also returns the retry partition for routeForward. The lock is held.
func (s *session) routeOf(p *partition, e *entry, now time.Time) (route, int32) {
	if e.home == (partitionID{}) {
		return routeHere, 0
	}
	retry := s.topology.topics[retryTopic].name
	layout := s.retryLayout()
	if home := s.assigned.partition(e.home); home != nil {
		if home.revoking {
			return routeUnknown, 0
		}
		// A replay that ran at once could pass earlier ones, which were forwarded before a rebalance.
		due, ok := layout.dueFor(e.home.index)
		if ok && s.counts[e.home.topic] > 1 && p.partitionID == (partitionID{retry, replayPartition}) && s.assigned.partition(partitionID{retry, due}) != nil {
			return routeForward, due
		}
		return routeHere, 0
	}
	known := s.forwarder.routes
	owned, hasOwner := known.retryParts[e.home]
	switch {
	case now.Sub(known.readAt) > routesMaxAge, !hasOwner && !known.refused:
		return routeUnknown, 0
	case len(owned) == 0 && known.assigned > 0 && known.assigned < layout.partitions: // one may be on its way to the owner
		return routeUnknown, 0
	case len(owned) == 0:
		return routeNoWay, 0
	}
	return routeForward, layout.choose(owned, e.home.index)
}

// runsHere reports whether this member may deliver a due record. The lock is held.
func (s *session) runsHere(p *partition, e *entry, now time.Time) bool {
	r, _ := s.routeOf(p, e, now)
	if r == routeNoWay {
		s.forwarder.noWay = e.home
	}
	if r != routeHere {
		s.forwarder.wake.raise()
	}
	return r == routeHere || r == routeNoWay
}

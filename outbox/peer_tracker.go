package outbox

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// peerTracker decides which other relays of the outbox are alive, so that this relay can take the leases of dead ones.
// Each relay increments a heartbeat counter in the database. It is alive if that counter has changed within one lease
// duration. The tracker measures that on this relay's own clock, so clocks need not agree.
type peerTracker struct {
	self  store.Relay
	peers map[string]*peer
}

type peer struct {
	store.Relay
	since            time.Duration // when the current heartbeat was first seen
	heartbeatChanged bool          // an earlier heartbeat was seen, too
}

// maxHeartbeatGap is how long a relay may go without a heartbeat and still count as working. It normally sends one
// a second.
const maxHeartbeatGap = 5 * time.Second

func newPeerTracker(self store.Relay) *peerTracker {
	return &peerTracker{self: self, peers: map[string]*peer{}}
}

// observe records the relays and leases as read at the time now. A relay that is new counts as alive: it was
// perhaps started a moment ago.
func (t *peerTracker) observe(s store.Standing, now time.Duration) {
	listed := map[string]bool{}
	for _, relay := range s.Relays {
		listed[relay.ID] = true
		switch p := t.peers[relay.ID]; {
		case p == nil:
			t.peers[relay.ID] = &peer{Relay: relay, since: now}
		case p.Beat != relay.Beat:
			p.Relay = relay
			p.since = now
			p.heartbeatChanged = true
		}
	}
	// A lease may name a relay that is no longer in the list of relays. Track that one too, so that it counts as dead
	// after one lease duration, and its lanes can be taken.
	for _, l := range s.Leases {
		if l.Relay != "" && !listed[l.Relay] {
			listed[l.Relay] = true
			if t.peers[l.Relay] == nil {
				t.peers[l.Relay] = &peer{Relay: store.Relay{ID: l.Relay}, since: now}
			}
		}
	}
	for id := range t.peers {
		if !listed[id] {
			delete(t.peers, id)
		}
	}
}

// isDead reports whether the leases of a relay may be taken. If that relay is configured with another lease duration
// than this one, the longer duration counts, because a relay may go on publishing for most of its own.
func (t *peerTracker) isDead(id string, now time.Duration) bool {
	p := t.peers[id]
	return id != t.self.ID && p != nil && now-p.since >= max(p.Lease, t.self.Lease)
}

// isActive reports whether a relay's heartbeat was recently seen to change. That is stricter than not being dead: a
// relay that was killed is not presumed dead until its lease has run out.
func (t *peerTracker) isActive(id string, now time.Duration) bool {
	p := t.peers[id]
	return p != nil && p.heartbeatChanged && now-p.since < maxHeartbeatGap
}

// isRival reports whether a relay is known to publish to another broker than this one. That is not known of one
// that only a lease names.
func (t *peerTracker) isRival(id string) bool {
	p := t.peers[id]
	return p != nil && p.Broker != store.Broker{} && p.Broker != t.self.Broker
}

// rivals returns the live relays that publish to another broker.
func (t *peerTracker) rivals(now time.Duration) (rivals []store.Relay) {
	for id, p := range t.peers {
		if t.isRival(id) && !t.isDead(id, now) {
			rivals = append(rivals, p.Relay)
		}
	}
	return rivals
}

// countAlive counts the live relays that publish to this one's broker, itself included.
func (t *peerTracker) countAlive(now time.Duration) int {
	n := 1
	for id := range t.peers {
		if id != t.self.ID && !t.isDead(id, now) && !t.isRival(id) {
			n++
		}
	}
	return n
}

// removeDead forgets the dead relays that hold no lease, and returns their ids for removal from the database.
//
// Forgetting matters for a relay that was only paused, because it restarts its heartbeat count when it returns. If the
// new count equalled the remembered one, the relay would look dead and be removed again and again.
func (t *peerTracker) removeDead(s store.Standing, now time.Duration) (ids []string) {
	holds := map[string]bool{}
	for _, l := range s.Leases {
		holds[l.Relay] = true
	}
	for id := range t.peers {
		if !holds[id] && t.isDead(id, now) {
			ids = append(ids, id)
			delete(t.peers, id)
		}
	}
	return ids
}

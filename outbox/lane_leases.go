package outbox

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// laneLeases manages the lanes that a relay holds: it renews their leases, and takes or gives up lanes to
// reach its share. Only the dispatcher's goroutine uses it.
type laneLeases struct {
	relay *Relay
	self  store.Relay
	peers *peerTracker
	lanes map[int]*lane

	publishUntil    time.Duration // when a lease taken now ends
	serverStarted   time.Time     // when the database of the last heartbeat was started; zero after an outage
	liveRelays      int           // relays, this one included
	allLanesCovered bool          // each lane belongs to this relay or to another working one
}

func newLaneLeases(r *Relay) *laneLeases {
	self := store.Relay{ID: newRelayID(r.cfg.Broker), Name: r.cfg.Name, Lease: r.cfg.Lease}
	return &laneLeases{relay: r, self: self, peers: newPeerTracker(self), lanes: map[int]*lane{}}
}

// heartbeat announces this relay, and returns all relays and leases.
func (ll *laneLeases) heartbeat(ctx context.Context) (s store.Standing, err error) {
	err = ll.relay.callStore(ctx, heartbeatCall, func(ctx context.Context) (err error) {
		s, err = ll.relay.cfg.Outbox.Beat(ctx, ll.self)
		return err
	})
	return s, err
}

// removeDeadRelays removes the dead relays that hold no lease.
func (ll *laneLeases) removeDeadRelays(ctx context.Context, s store.Standing, now time.Duration) {
	if ids := ll.peers.removeDead(s, now); len(ids) > 0 {
		_ = ll.relay.callStore(ctx, leaseCall, func(ctx context.Context) error { return ll.relay.cfg.Outbox.Forget(ctx, ids) })
	}
}

// expireIfServerChanged ends all leases when another server answers. A standby may have a claim
// and lack its outcomes, and only taking the lane anew settles such rows.
func (ll *laneLeases) expireIfServerChanged(started time.Time) {
	if started.Equal(ll.serverStarted) {
		return
	}
	ll.serverStarted = started
	for _, l := range ll.lanes {
		l.publishUntil.Store(0)
	}
}

// renew extends the leases that this relay still holds. A heartbeat that returns too late proves nothing:
// another relay may presume this one dead and be about to take the lease. Such a lane must be taken again,
// and only one of the two relays gets it.
func (ll *laneLeases) renew(s store.Standing, start, now time.Duration) {
	ll.peers.observe(s, now)
	ll.expireIfServerChanged(s.Started)
	ll.publishUntil = start + ll.relay.cfg.Lease/4*3
	lost, lapsed := 0, 0
	for _, l := range s.Leases {
		held := ll.lanes[l.Lane]
		switch {
		case held != nil && l != held.lease:
			held.publishUntil.Store(0)
			delete(ll.lanes, l.Lane)
			lost++
		case held == nil && l.Relay == ll.self.ID: // it was taken, and the answer was lost
			ll.lanes[l.Lane] = &lane{lease: l, lapsed: true}
		case held != nil && !held.lapsed && !held.mayPublish(now):
			held.lapsed = true
			lapsed++
		case held != nil && !held.lapsed:
			held.publishUntil.Store(int64(ll.publishUntil))
		}
	}
	ll.emitLaneCount(RelayLost, lost)
	ll.emitLaneCount(RelayLapsed, lapsed)
}

func (ll *laneLeases) emitLaneCount(kind RelayEventKind, n int) {
	if n > 0 {
		ll.relay.emit(RelayEvent{Kind: kind, Count: n})
	}
}

// rebalance brings this relay to its fair share of the lanes. It reports whether it may have new ones.
func (ll *laneLeases) rebalance(ctx context.Context, s store.Standing) bool {
	ll.liveRelays = ll.peers.countAlive(ll.relay.now())
	share := (store.Lanes + ll.liveRelays - 1) / ll.liveRelays
	keep := len(ll.lanes)
	for _, l := range ll.lanes {
		l.excess = false
	}
	for _, busy := range []bool{false, true} { // yield idle lanes first
		for _, l := range ll.lanes {
			if keep > share && (l.activeBatches > 0) == busy {
				l.excess = true
				keep--
			}
		}
	}
	ll.yieldExcess(ctx)
	took := ll.take(ctx, s, share-keep)
	ll.allLanesCovered = !slices.ContainsFunc(s.Leases, func(l store.Lease) bool {
		return ll.lanes[l.Lane] == nil && !ll.peers.isActive(l.Relay, ll.relay.now())
	})
	return took
}

func (ll *laneLeases) yieldExcess(ctx context.Context) {
	ll.yield(ctx, ll.matching(func(l *lane) bool { return l.excess && l.activeBatches == 0 }), false)
}

// matching returns the leases of the lanes that match the predicate.
func (ll *laneLeases) matching(match func(*lane) bool) (leases []store.Lease) {
	for _, l := range ll.lanes {
		if match(l) {
			leases = append(leases, l.lease)
		}
	}
	return leases
}

// yield gives leases up. They are gone for this relay whatever the answer is.
func (ll *laneLeases) yield(ctx context.Context, leases []store.Lease, gone bool) {
	for _, l := range leases {
		if held := ll.lanes[l.Lane]; held != nil {
			held.publishUntil.Store(0)
			delete(ll.lanes, l.Lane)
		}
	}
	if len(leases) == 0 && !gone {
		return
	}
	_ = ll.relay.callStore(ctx, leaseCall, func(ctx context.Context) error { // the next heartbeat shows the result
		return ll.relay.cfg.Outbox.Yield(ctx, ll.self.ID, leases, gone)
	})
}

// take retakes the lapsed lanes, and takes up to n lanes that are free or belong to dead relays.
func (ll *laneLeases) take(ctx context.Context, s store.Standing, n int) bool {
	wanted := ll.matching(func(l *lane) bool { return l.lapsed && l.activeBatches == 0 && !l.excess })
	now := ll.relay.now()
	for _, i := range rand.Perm(len(s.Leases)) { // relays that start together want different ones
		if l := s.Leases[i]; n > 0 && ll.lanes[l.Lane] == nil && (l.Relay == "" || ll.peers.isDead(l.Relay, now)) {
			wanted = append(wanted, l)
			n--
		}
	}
	if len(wanted) == 0 {
		return false
	}
	var taken []store.Lease
	err := ll.relay.callStore(ctx, leaseCall, func(ctx context.Context) (err error) {
		taken, err = ll.relay.cfg.Outbox.Take(ctx, ll.self.ID, wanted)
		return err
	})
	if err != nil {
		return false // the next heartbeat shows the result
	}
	ll.addTaken(taken, wanted)
	return true
}

func (ll *laneLeases) addTaken(taken, wanted []store.Lease) {
	over := 0
	for _, l := range taken {
		held := &lane{lease: l}
		held.publishUntil.Store(int64(ll.publishUntil))
		ll.lanes[l.Lane] = held
		if slices.ContainsFunc(wanted, func(was store.Lease) bool { return was.Lane == l.Lane && was.Relay != "" && was.Relay != ll.self.ID }) {
			over++
		}
	}
	ll.emitLaneCount(RelayTook, len(taken)-over)
	ll.emitLaneCount(RelayTookOver, over)
}

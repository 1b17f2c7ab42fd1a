package outbox

// Several relays can share an outbox. Its rows are partitioned into lanes ([store.Lanes]), and only the relay that holds
// a lane's lease may publish them. A relay keeps its leases by sending heartbeats. If it sends none for
// [RelayConfig.Lease], the others presume it dead and take its lanes.
//
// A relay claims rows, publishes them, and records their outcomes. A lane has "lapsed" if this relay may have lost its
// lease, or has left rows claimed. It must then be taken again, which gives it a new lease. The next poll finds the
// rows that were claimed under the old one, and makes them pending again, or fails those that must not be repeated.
//
// After each heartbeat the dispatcher calls [laneLeases.renew], and then [laneLeases.rebalance].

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
	peers *peerTracker  // knows which other relays are alive
	lanes map[int]*lane // those that this relay holds, by number

	publishUntil    time.Duration // when publishing must stop unless another heartbeat succeeds, on the relay's clock
	serverStarted   time.Time     // when the database server was started; the dispatcher zeroes it after an outage
	liveRelays      int           // relays on this one's broker, itself included
	allLanesCovered bool          // each lane belongs to this relay or to another working one

	leftUntil [store.Lanes]time.Duration // until when a lane that was handed over is left to a rival
}

// handOverTime is how long a rival, a relay on another broker, has to take a lane that was given up for it.
const handOverTime = 3 * time.Second

func newLaneLeases(r *Relay) *laneLeases {
	b := brokerOf(r.cfg.Broker)
	self := store.Relay{ID: store.NewID(), Name: r.cfg.Name, Broker: b, Lease: r.cfg.Lease}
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
		// After a failure they are still listed, and are removed when they have been found dead again.
		_ = ll.relay.callStore(ctx, leaseCall, func(ctx context.Context) error { return ll.relay.cfg.Outbox.Forget(ctx, ids) })
	}
}

// expireIfServerChanged ends publishing in all lanes if the database has restarted or failed over, so that renew finds
// them lapsed. A failover may lose the last commits, so rows may be left claimed although their outcomes were written.
func (ll *laneLeases) expireIfServerChanged(started time.Time) {
	if started.Equal(ll.serverStarted) {
		return
	}
	ll.serverStarted = started
	for _, l := range ll.lanes {
		l.publishUntil.Store(0)
	}
}

// renew extends the leases that this relay still holds, after a heartbeat that was sent at start and answered at now.
// The relay may publish for three quarters of a lease from start, which leaves a quarter as a margin before another
// relay can presume it dead.
//
// A heartbeat that returns after a lane's publishUntil proves nothing: another relay may be about to take the lease.
// Such a lane has lapsed and must be taken again. If both relays try, the database gives it to one of them.
func (ll *laneLeases) renew(standing store.Standing, start, now time.Duration) {
	ll.peers.observe(standing, now)
	ll.expireIfServerChanged(standing.Started)
	ll.publishUntil = start + ll.relay.cfg.Lease/4*3
	lost, lapsed := 0, 0
	for _, lease := range standing.Leases {
		held := ll.lanes[lease.Lane]
		switch {
		case held != nil && lease != held.lease: // usually because another relay has taken it
			held.publishUntil.Store(0) // stops the running batches, which still point to the lane
			delete(ll.lanes, lease.Lane)
			lost++
		case held == nil && lease.Relay == ll.self.ID: // ours in the database alone: a Take's answer may be lost
			ll.lanes[lease.Lane] = &lane{lease: lease, lapsed: true}
		case held == nil, held.lapsed: // not this relay's, or still to be taken again
		case !held.mayPublish(now): // the heartbeat came too late, or the database server has changed
			held.lapsed = true
			lapsed++
		default:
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

// rebalance brings this relay to its fair share of the lanes. It reports whether it may have new ones to poll. Lanes
// beyond the share, and those that a rival needs, are marked as excess, and yielded once they are idle.
func (ll *laneLeases) rebalance(ctx context.Context, standing store.Standing, o *ownership) bool {
	ll.liveRelays = ll.peers.countAlive(ll.relay.now())
	share := (store.Lanes + ll.liveRelays - 1) / ll.liveRelays // rounded up, so that no lane is left over
	if o.standsBy() {
		share = 0
	}
	keep := len(ll.lanes) // counts the lanes that are not marked as excess
	forRivals := o.lanesForRivals()
	for n, l := range ll.lanes {
		l.excess = forRivals.has(n) // choose anew, as the share may have changed
		if l.excess {
			keep--
			ll.leftUntil[n] = ll.relay.now() + handOverTime
		}
	}
	markExcess := func(match func(*lane) bool) {
		for _, l := range ll.lanes {
			if keep > share && !l.excess && match(l) {
				l.excess = true
				keep--
			}
		}
	}
	markExcess(func(l *lane) bool { return l.activeBatches == 0 }) // idle lanes first, since they can go at once
	markExcess(func(l *lane) bool { return l.activeBatches > 0 })
	ll.yieldExcess(ctx)
	took := ll.take(ctx, standing, share-keep)
	// isActive is stricter than "not dead": it needs a recent heartbeat.
	isUnattended := func(l store.Lease) bool {
		return ll.lanes[l.Lane] == nil && !ll.peers.isActive(l.Relay, ll.relay.now())
	}
	ll.allLanesCovered = !slices.ContainsFunc(standing.Leases, isUnattended)
	return took
}

// yieldExcess gives up the excess lanes on which no batch is working.
func (ll *laneLeases) yieldExcess(ctx context.Context) {
	const deregister = false
	idle := ll.matching(func(l *lane) bool { return l.excess && l.activeBatches == 0 })
	ll.yield(ctx, idle, deregister)
}

// held returns the lanes that this relay holds.
func (ll *laneLeases) held() (lanes laneSet) {
	for n := range ll.lanes {
		lanes.add(n)
	}
	return lanes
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

// yield gives leases up. This relay stops using them even if the database does not answer. With deregister, it also
// removes itself from the list of relays.
func (ll *laneLeases) yield(ctx context.Context, leases []store.Lease, deregister bool) {
	for _, l := range leases {
		if held := ll.lanes[l.Lane]; held != nil {
			held.publishUntil.Store(0)
			delete(ll.lanes, l.Lane)
		}
	}
	if len(leases) == 0 && !deregister {
		return
	}
	_ = ll.relay.callStore(ctx, leaseCall, func(ctx context.Context) error { // the next heartbeat shows the result
		return ll.relay.cfg.Outbox.Yield(ctx, ll.self.ID, leases, deregister)
	})
}

// take retakes the lapsed lanes, and takes up to n lanes that are free or belong to dead relays. A lapsed lane waits
// until its batches have ended, because a new lease would keep them from recording their outcomes. take reports whether
// the database has answered such a request, so that there may be new lanes to poll.
func (ll *laneLeases) take(ctx context.Context, standing store.Standing, n int) bool {
	wanted := ll.matching(func(l *lane) bool { return l.lapsed && l.activeBatches == 0 && !l.excess })
	now := ll.relay.now()
	// Choose at random, so that relays that start together ask for different lanes.
	for _, i := range rand.Perm(len(standing.Leases)) {
		l := standing.Leases[i]
		if ll.peers.isRival(l.Relay) { // it has had its turn when it yields the lane
			ll.leftUntil[l.Lane] = 0
		}
		if n <= 0 || ll.lanes[l.Lane] != nil || now < ll.leftUntil[l.Lane] {
			continue
		}
		if l.Relay == "" || ll.peers.isDead(l.Relay, now) {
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
		return false // if it took lanes all the same, the next heartbeat shows them
	}
	ll.addTaken(taken, wanted)
	return true
}

// addTaken starts using the taken leases, and reports them. wanted has the leases as they were before.
func (ll *laneLeases) addTaken(taken, wanted []store.Lease) {
	takenOver := 0
	for _, l := range taken {
		held := &lane{lease: l}
		held.publishUntil.Store(int64(ll.publishUntil)) // by the last heartbeat, as that is what other relays judge by
		ll.lanes[l.Lane] = held
		hadOtherHolder := slices.ContainsFunc(wanted, func(was store.Lease) bool {
			return was.Lane == l.Lane && was.Relay != "" && was.Relay != ll.self.ID
		})
		if hadOtherHolder {
			takenOver++
		}
	}
	ll.emitLaneCount(RelayTook, len(taken)-takenOver)
	ll.emitLaneCount(RelayTookOver, takenOver)
}

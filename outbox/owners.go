package outbox

// A relay on the wrong broker, as on a laptop with the production database, must not take rows away from the real
// consumers. So each destination belongs to the broker that first took its rows, its owner, and a relay claims only
// the rows of its own broker's destinations. A rival is a relay of this outbox that uses another broker.
//
//   - While a rival runs, nobody can know which of the two is right. The outbox is then "disputed", and a destination
//     without an owner gets none. Its rows wait.
//   - In a dispute, a relay whose broker owns nothing stands by: it holds no lanes.
//   - A lane has rows of every destination. So if two brokers both own some, their relays take turns: each hands a
//     lane over when it finds the other's rows there.
//
// The dispatcher calls [dispatcher.followOwners] after each heartbeat.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/movehint"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/store"
)

// brokerOf identifies the broker of a publisher.
func brokerOf(p broker.Publisher) store.Broker {
	traits := broker.TraitsOf(p)
	return store.Broker{Kind: cmp.Or(traits.Kind, optional.KindCustom), VirtualHost: store.Text(traits.VirtualHost)}
}

// ownership knows which destinations this relay may publish. Only the dispatcher's goroutine uses it.
type ownership struct {
	relay  *Relay
	peers  *peerTracker
	broker store.Broker // this relay's

	owners        map[string]store.Broker // by destination, as of the last heartbeat
	ownsAny       bool                    // this relay's broker is among them
	rivals        []store.Relay           // those that are not known to be dead
	workingRival  *store.Relay            // one that was recently seen to send a heartbeat, or nil
	disputed      bool
	disputedUntil time.Duration // on the relay's clock

	wanted   map[string]bool         // destinations without an owner, whose rows this relay is ready to publish
	withheld map[string]pendingLanes // where polls have found rows that this relay must leave alone

	reported        map[string]store.Broker // the owner that was last reported for a destination; zero for a dispute
	reportedStandBy bool
}

func newOwnership(r *Relay, peers *peerTracker) *ownership {
	return &ownership{
		relay: r, peers: peers, broker: peers.self.Broker,
		wanted: map[string]bool{}, withheld: map[string]pendingLanes{}, reported: map[string]store.Broker{},
	}
}

// observe takes the owners from a standing that the peer tracker has already seen.
func (o *ownership) observe(s store.Standing, now time.Duration) {
	o.owners = map[string]store.Broker{}
	o.ownsAny = false
	for destination, owner := range s.Owners {
		o.setOwner(destination, owner)
	}
	o.rivals = o.peers.rivals(now)
	o.workingRival = nil
	for i, rival := range o.rivals {
		if o.peers.isActive(rival.ID, now) {
			o.workingRival = &o.rivals[i]
			// The dispute outlasts the rival. Otherwise the wrong relay would win whenever the right one restarts.
			o.disputedUntil = now + o.relay.cfg.Lease
		}
	}
	o.disputed = len(o.rivals) > 0 || now < o.disputedUntil
}

func (o *ownership) setOwner(destination string, owner store.Broker) {
	o.owners[destination] = owner
	o.ownsAny = o.ownsAny || owner == o.broker
}

// mayClaim reports whether the destination is this relay's. One whose name is too long needs no owner, because its
// rows only fail.
func (o *ownership) mayClaim(destination string) bool {
	return o.owners[destination] == o.broker || len(destination) > maxName
}

// withholds reports whether the destination is not this relay's, and cannot become so now.
func (o *ownership) withholds(destination string) bool {
	_, owned := o.owners[destination]
	return !o.mayClaim(destination) && (owned || o.disputed)
}

// withhold notes lanes that have rows of such a destination.
func (o *ownership) withhold(destination string, lanes pendingLanes) {
	lanes.merge(o.withheld[destination])
	o.withheld[destination] = lanes
}

func (o *ownership) standsBy() bool { return o.disputed && !o.ownsAny }

// hasRivalOn reports whether a rival publishes to b.
func (o *ownership) hasRivalOn(b store.Broker) bool {
	return slices.ContainsFunc(o.rivals, func(r store.Relay) bool { return r.Broker == b })
}

// lanesForRivals returns the lanes in which rows wait that a rival can publish.
func (o *ownership) lanesForRivals() (lanes laneSet) {
	for destination, pending := range o.withheld {
		if o.hasRivalOn(o.owners[destination]) {
			lanes |= pending.fresh | pending.refused
		}
	}
	return lanes
}

// askToOwn brings the next heartbeat forward, which shows whether a rival has come, and then assigns the destination.
// The broker must have accepted the destination first, or a relay with a misspelt virtual host would become its owner.
func (d *dispatcher) askToOwn(pub *destinationPublisher) {
	if o := d.ownership; !o.withholds(pub.name) && !o.wanted[pub.name] && pub.isReachable() {
		o.wanted[pub.name] = true
		d.nextHeartbeat = 0
	}
}

// followOwners acts on a heartbeat's result. It assigns the wanted destinations, withholds or releases the rows that
// polls have found, and reports what waits for a person.
func (d *dispatcher) followOwners(ctx context.Context, s store.Standing, now time.Duration) {
	o := d.ownership
	o.observe(s, now)
	o.assignWanted(ctx)
	d.publishers.each(func(pub *destinationPublisher) {
		if o.withholds(pub.name) {
			o.withhold(pub.name, pub.pending)
			pub.pending = pendingLanes{}
		}
	})
	held := d.leases.held()
	for destination, pending := range o.withheld {
		pending = pendingLanes{fresh: pending.fresh & held, refused: pending.refused & held} // a new lease is polled anew
		delete(o.withheld, destination)
		switch {
		case pending == pendingLanes{}:
		case o.withholds(destination):
			o.withheld[destination] = pending
		default:
			d.publishers.get(destination).pending.merge(pending)
		}
	}
	d.publishers.each(d.enqueue)
	o.reportOtherOwners()
	o.reportDispute()
}

// assignWanted gives the wanted destinations to this relay's broker. After an error, the next heartbeat goes on.
func (o *ownership) assignWanted(ctx context.Context) {
	for destination := range o.wanted {
		if _, owned := o.owners[destination]; !owned && !o.disputed {
			var owner store.Broker
			err := o.relay.callStore(ctx, leaseCall, func(ctx context.Context) (err error) {
				owner, err = o.relay.cfg.Outbox.Assign(ctx, destination, o.broker)
				return err
			})
			if err != nil {
				return
			}
			o.setOwner(destination, owner)
		}
		delete(o.wanted, destination)
	}
}

// reportOtherOwners reports once which destinations belong to other brokers. It is silent about a broker with whose
// relays this one takes turns, because all rows are published then.
func (o *ownership) reportOtherOwners() {
	byOwner := map[store.Broker][]string{}
	for destination, owner := range o.owners {
		switch {
		case owner == o.broker:
			delete(o.reported, destination)
		case o.reported[destination] == owner, o.ownsAny && o.hasRivalOn(owner):
		default:
			o.reported[destination] = owner
			byOwner[owner] = append(byOwner[owner], destination)
		}
	}
	for owner, destinations := range byOwner {
		slices.Sort(destinations)
		o.report("the rows for %s belong to %s, so this relay on %s takes none of them. Check its broker and its database. To publish them here on purpose, %s",
			quotedList(destinations), owner, o.broker, movehint.Step(o.relay.cfg.Outbox, o.broker, destinations...))
	}
}

// reportDispute reports once that this relay stands by, and once each destination whose rows it has found disputed.
func (o *ownership) reportDispute() {
	o.reportedStandBy = o.reportedStandBy && o.standsBy()
	if o.workingRival == nil {
		return
	}
	rival := fmt.Sprintf("relay %.200q publishes to %s", o.workingRival.Name, o.workingRival.Broker)
	const advice = "Stop the relay that has the wrong broker or the wrong database"
	if o.standsBy() && !o.reportedStandBy {
		o.reportedStandBy = true
		o.report("%s, so this relay on %s takes no rows. %s. If both are right, holdfast outbox status says how to give each destination its broker",
			rival, o.broker, advice)
	}
	for _, destination := range slices.Sorted(maps.Keys(o.withheld)) {
		_, owned := o.owners[destination]
		if _, reported := o.reported[destination]; !owned && !reported {
			o.reported[destination] = store.Broker{}
			o.report("the rows for %q belong to no broker yet, and wait because %s, and this one to %s. %s. To publish them here, %s",
				destination, rival, o.broker, advice, movehint.Step(o.relay.cfg.Outbox, o.broker, destination))
		}
	}
}

func (o *ownership) report(format string, args ...any) {
	o.relay.emit(RelayEvent{Kind: RelayOtherBroker, Text: fmt.Sprintf(format, args...)})
}

func quotedList(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, ", ")
}

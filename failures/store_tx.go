package failures

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// database runs transactions for one view of the store. The view says which queues the caller may see.
type database struct {
	failuredb.DB
	scope  *queueScope // the source queues whose messages the caller may see; nil for all
	bodies *queueScope // the source queues whose bodies the caller may read: see [Store.WithBodiesOf]

	// heldGroups are group ids that a filter may name although the store does not know them, because all their messages
	// are still held on the broker. It may be nil. It is a pointer, because a plain slice would keep programs from
	// comparing a Store with ==.
	heldGroups *[]string

	sources *sourceCache // shared by all views

	serverDB *database // in the temporary store of [Server.NewMirror], the server's database; otherwise nil
}

// lasting returns the database of [Store.Durable].
func (d database) lasting() database {
	if d.serverDB == nil {
		return d
	}
	lasting := *d.serverDB
	lasting.scope = d.scope
	lasting.bodies = d.bodies
	return lasting
}

func (d database) namedHeldGroups() []string {
	if d.heldGroups == nil {
		return nil
	}
	return *d.heldGroups
}

// scoped adapts fn to package failuredb, and passes this view's limits on to the transaction.
func (d database) scoped(fn func(*tx) error) func(*failuredb.Tx) error {
	return func(t *failuredb.Tx) error {
		return fn(&tx{Tx: t, scope: d.scope, bodies: d.bodies, heldGroups: d.namedHeldGroups()})
	}
}

func (d database) read(ctx context.Context, operation string, fn func(*tx) error) error {
	prepareAndRun := func(t *tx) error {
		t.unchecked = unchecked.In(ctx)
		t.sources = d.sources
		return fn(t)
	}
	return d.Read(ctx, operation, d.scoped(prepareAndRun))
}

func (d database) write(ctx context.Context, operation string, fn func(*tx) error) error {
	return d.writeWithLock(ctx, failuredb.LockStates, operation, fn)
}

func (d database) writeWithLock(ctx context.Context, lock, operation string, fn func(*tx) error) error {
	return d.Write(ctx, operation, lock, d.scoped(fn))
}

// tx is a transaction of a [database].
type tx struct {
	*failuredb.Tx
	scope     *queueScope    // as in [database]
	bodies    *queueScope    // as in [database]
	unchecked *unchecked.Set // collects the messages that a search cannot judge; may be nil
	rescuing  bool           // [Store.Rescue] is reading a damaged file

	heldGroups []string // as in [database]

	// These cache what the transaction has read.
	loadedRules   *storedRules   // see [tx.rules]
	loadedNames   resolve.Table  // see [tx.queueNames]
	loadedSources []placedSource // see [tx.knownSources]
	sources       *sourceCache   // shared between reads; nil in a write, whose changes may be rolled back
}

// takesMessages reports whether a failure queue was ever registered for taking its messages. It is false if the store's
// servers have only watched queues.
func (t *tx) takesMessages() bool { return t.Counters["places"] > 0 }

// The names of counters, which every transaction loads into Counters. A counter that hands out ids has the name of its
// table, such as "plans".
const (
	counterArrived = failuredb.CounterArrived

	counterGrouped       = "grouped"   // the message number up to which all have a group and a state
	counterReread        = "reread"    // how far a [Store.Reread] has got, as a message number
	counterRereadTo      = "reread_to" // the number at which that reread ends
	counterRemoved       = "removed"   // how many messages were removed, as by retention or an erasure
	counterExpiring      = "expiring"  // how many waiting messages retention will remove soon
	counterSparedTo      = "spared_to" // the time before which retention removes no waiting message
	counterServedAt      = failuredb.CounterServedAt
	counterPlanSaves     = "steps"          // how often a plan, or what is known of its queues, was saved
	counterSourceChanges = "source_changes" // how often a source queue or a replica has changed its state
	counterHideChanges   = "hidings"        // how often the policy has changed what is hidden
)

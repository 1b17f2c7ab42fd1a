package storesession

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// BrokerScope relates the failure store to the broker that the command was given, by --broker or the environment. One
// store can take ("drain") messages from the failure queues of several brokers, and those may have queues with equal
// names. So a name alone does not prove that stored messages come from the command's broker.
type BrokerScope struct {
	// Marked is the store's name for the command's broker, or empty. holdfast serve leaves a marker on the broker for
	// each queue that it drains. A command that finds such a marker sets this field, because it has then recognised the
	// broker without comparing URLs.
	Marked string

	runtime  *cmdutil.Runtime
	snapshot *storebackend.Snapshot
	remote   bool            // the snapshot comes from a console, which shows only what the user's role covers
	id       queues.BrokerID // of the command's broker; set by the first Match
}

// Match compares the command's broker with the broker of p. A place is a failure queue that the store drains, or once
// did.
func (b *BrokerScope) Match(p failures.Place) queues.Match {
	if b.id == "" {
		b.id = app.BrokerIDOf(b.runtime.FlagOrEnv(b.runtime.BrokerURL, cmdutil.BrokerVariables))
	}
	return b.id.Match(queues.BrokerID(p.BrokerID))
}

// Places returns the drained queues that may be on the command's broker. A different host name may still be the same
// broker, as through a tunnel. So the queues of other hosts are included, unless the store also knows the command's own
// host.
func (b *BrokerScope) Places() []failures.Place {
	hasExactMatch := slices.ContainsFunc(b.snapshot.Places, func(p failures.Place) bool { return b.Match(p) == queues.SameBroker })
	return slices.DeleteFunc(slices.Clone(b.snapshot.Places), func(p failures.Place) bool {
		match := b.Match(p)
		return match == queues.OtherBroker || (hasExactMatch && match == queues.OtherHost)
	})
}

// Coverage says how much of a drained queue a command can reach by the queue's name.
type Coverage int

// The coverages.
const (
	CoversNothing Coverage = iota // no message is known to be visible, so the command must not call the queue empty
	CoversPart                    // only the user's messages, in a queue that is shared or is another team's
	CoversAll                     // all messages of the queue after which it is named, such as orders for orders.parked
)

// Coverage says how much of p the user's role lets the command see. p must be one of [BrokerScope.Places].
func (b *BrokerScope) Coverage(p failures.Place) Coverage {
	snapshot := b.snapshot
	switch {
	case !b.remote:
		return CoversAll
	case snapshot.Whole: // the role covers all queues
		return CoversAll
	case b.Match(p) != queues.SameBroker: // the store may have a better match with that name, which the role hides
		return CoversNothing
	case snapshot.PlaceDetails[slices.Index(snapshot.Places, p)].Own: // the role covers the queue after which p is named
		return CoversAll
	case snapshot.WaitingIn(p) > 0: // the user can see some stored messages from p
		return CoversPart
	}
	return CoversNothing
}

// Limit narrows the filter of a replay or another change to the broker that --broker names, so that the change leaves
// other brokers' messages alone. It fails if the store is not known to have that broker, or if f names another one.
// Without the flag, it returns f.
func (b *BrokerScope) Limit(f failures.Filter) (failures.Filter, error) {
	if b.runtime.BrokerURL == "" {
		return f, nil
	}
	isCommandsBroker := map[string]bool{}
	mayHaveOthers := b.remote // a console may not show every broker
	for _, p := range b.snapshot.Places {
		match := b.Match(p)
		// Where the URLs cannot be compared, a marker on the broker counts as proof, but not through a console.
		isMarked := match == queues.UnknownBroker && p.Broker == b.Marked && !b.remote
		if match == queues.SameBroker || isMarked {
			isCommandsBroker[p.Broker] = true
		} else {
			mayHaveOthers = true
		}
	}
	namedInFilter := f.Values("broker")
	namesOther := slices.ContainsFunc(namedInFilter, func(name string) bool { return !isCommandsBroker[name] })
	switch {
	case !mayHaveOthers: // all the store's queues are on the command's broker
		return f, nil
	case len(isCommandsBroker) == 0, namesOther:
		return f, cmdutil.Incomplete("nothing was done: these stored messages are not known to come from the broker of --broker. " +
			"To change them, leave out that flag. To work on the broker itself, give --no-store")
	case len(namedInFilter) > 0: // it is narrow enough already
		return f, nil
	}
	return storebackend.AndAnyOf(f, "broker", slices.Sorted(maps.Keys(isCommandsBroker))...), nil
}

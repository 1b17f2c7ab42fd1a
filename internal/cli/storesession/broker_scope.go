package storesession

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// BrokerScope tells which of the store's queues are on the broker of the command.
type BrokerScope struct {
	// Marked is the name of a stored broker whose mark the command has seen on its own.
	Marked string

	runtime  *cmdutil.Runtime
	snapshot *storebackend.Snapshot
	remote   bool
	id       queues.BrokerID // set by the first Match
}

// Match compares the broker of the command with that from which the store has drained p.
func (b *BrokerScope) Match(p failures.Place) queues.Match {
	if b.id == "" {
		b.id = app.BrokerIDOf(b.runtime.FlagOrEnv(b.runtime.BrokerURL, cmdutil.BrokerVariables))
	}
	return b.id.Match(queues.BrokerID(p.BrokerID))
}

// Places returns the drained queues that may be on the broker of the command.
func (b *BrokerScope) Places() []failures.Place {
	known := slices.ContainsFunc(b.snapshot.Places, func(p failures.Place) bool { return b.Match(p) == queues.SameBroker })
	return slices.DeleteFunc(slices.Clone(b.snapshot.Places), func(p failures.Place) bool {
		match := b.Match(p)
		return match == queues.OtherBroker || known && match == queues.OtherHost
	})
}

// Coverage says how much of a drained queue a command can reach by the queue's name.
type Coverage int

// The coverages.
const (
	CoversNothing Coverage = iota // so it must not count the queue as empty
	CoversPart                    // the user's messages in a queue that is shared, or another team's
	CoversAll                     // of the queue after which it is named
)

// Coverage is for one of [BrokerScope.Places].
func (b *BrokerScope) Coverage(p failures.Place) Coverage {
	s := b.snapshot
	switch {
	case !b.remote:
		return CoversAll
	case len(s.PlaceDetails) != len(s.Places):
		return CoversNothing
	case s.Whole:
		return CoversAll
	case b.Match(p) != queues.SameBroker: // the user may not see the store's other queue of that name
		return CoversNothing
	case s.PlaceDetails[slices.Index(s.Places, p)].Own:
		return CoversAll
	case s.WaitingIn(p) > 0:
		return CoversPart
	}
	return CoversNothing
}

// Limit narrows a change to the messages of the broker that --broker names.
func (b *BrokerScope) Limit(f failures.Filter) (failures.Filter, error) {
	if b.runtime.BrokerURL == "" {
		return f, nil
	}
	own := map[string]bool{}
	others := b.remote // a console may not show every broker
	for _, p := range b.snapshot.Places {
		match := b.Match(p)
		if match == queues.SameBroker || match == queues.UnknownBroker && p.Broker == b.Marked && !b.remote {
			own[p.Broker] = true
		} else {
			others = true
		}
	}
	asked := f.Values("broker")
	switch {
	case !others:
		return f, nil
	case len(own) == 0, slices.ContainsFunc(asked, func(name string) bool { return !own[name] }):
		return f, cmdutil.Incomplete("nothing was done: these stored messages are not known to come from the broker of --broker. " +
			"To change them, leave out that flag. To work on the broker itself, give --no-store")
	case len(asked) > 0:
		return f, nil
	}
	return storebackend.AndAnyOf(f, "broker", slices.Sorted(maps.Keys(own))...), nil
}

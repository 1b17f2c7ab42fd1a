package storecmd

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// MatchBroker compares the broker of the command with that from which the store has drained p.
func (d *Session) MatchBroker(p failures.Place) queues.Match {
	if d.brokerID == "" {
		d.brokerID = app.BrokerIDOf(d.FlagOrEnv(d.BrokerURL, cmdutil.BrokerVariables))
	}
	return d.brokerID.Match(queues.BrokerID(p.BrokerID))
}

// PlacesOfBroker returns the drained queues that may be on the broker of the command.
func (d *Session) PlacesOfBroker() []failures.Place {
	known := slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool { return d.MatchBroker(p) == queues.SameBroker })
	return slices.DeleteFunc(slices.Clone(d.Snapshot.Places), func(p failures.Place) bool {
		match := d.MatchBroker(p)
		return match == queues.OtherBroker || known && match == queues.OtherHost
	})
}

// Remote reports whether the session goes through a console.
func (d *Session) Remote() bool { return d.consoleURL != "" }

// Coverage says how much of a drained queue a command can reach by the queue's name.
type Coverage int

// The coverages.
const (
	CoversNothing Coverage = iota // so it must not count the queue as empty
	CoversPart                    // the user's messages in a queue that is shared, or another team's
	CoversAll                     // of the queue after which it is named
)

// CoverageOf is for one of [Session.PlacesOfBroker].
func CoverageOf(d *Session, p failures.Place) Coverage {
	s := &d.Snapshot
	switch {
	case !d.Remote():
		return CoversAll
	case len(s.PlaceDetails) != len(s.Places):
		return CoversNothing
	case s.Whole:
		return CoversAll
	case d.MatchBroker(p) != queues.SameBroker: // the user may not see the store's other queue of that name
		return CoversNothing
	case s.PlaceDetails[slices.Index(s.Places, p)].Own:
		return CoversAll
	case s.WaitingIn(p) > 0:
		return CoversPart
	}
	return CoversNothing
}

// scopeToBroker limits a change to the messages of the broker that --broker names.
func (d *Session) scopeToBroker(f failures.Filter) (failures.Filter, error) {
	if d.BrokerURL == "" {
		return f, nil
	}
	own := map[string]bool{}
	others := d.Remote() // a console may not show every broker
	for _, p := range d.Snapshot.Places {
		match := d.MatchBroker(p)
		if match == queues.SameBroker || match == queues.UnknownBroker && p.Broker == d.MarkedBroker && !d.Remote() {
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
	return AndAnyOf(f, "broker", slices.Sorted(maps.Keys(own))...), nil
}

package store

// This file tells an operator which destinations have outbox rows that cannot be published. It combines two sources:
// the counts of pending rows, and the reports that relays, which publish the rows, store with their heartbeats.

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Waiting counts the pending rows of a destination that a relay reports as [Closed], that refuses some of them, or
// that no running relay may publish ([WaitingElsewhere], [WaitingDisputed]).
type Waiting struct {
	// Closed has the destination, and in State the reason that a relay has reported. If only some rows are refused,
	// State is their [Class] instead, and relays go on with the other rows.
	Closed

	Rows   int
	Oldest time.Duration
}

// maxReportAge is how far a relay's last heartbeat may lag behind the newest one before the relay counts as dead, and
// its reports on destinations are ignored.
const maxReportAge = time.Minute

// Waiting lists the destinations with rows that wait until somebody fixes something, in
// alphabetical order. It counts a row even if no relay has ever claimed it.
func (s Status) Waiting(now time.Time) []Waiting {
	// By destination: pending counts all its pending rows, and waiting only those that cannot be published.
	pending, waiting := map[string]Waiting{}, map[string]Waiting{}
	add := func(to map[string]Waiting, g Group) {
		w := to[g.Destination]
		w.Rows = w.Rows + g.Count
		w.Oldest = max(w.Oldest, g.Oldest)
		w.Closed = Closed{Destination: g.Destination, State: string(g.Class), Since: now.Add(-w.Oldest)}
		to[g.Destination] = w
	}
	for _, g := range s.Groups {
		if g.State != Pending {
			continue
		}
		add(pending, g)
		if g.Class.AffectsOnlySome() { // these rows were refused, although the destination may take others
			add(waiting, g)
		}
	}
	for _, c := range s.closedDestinations() { // here all pending rows count, refused or not
		if w, waits := pending[c.Destination]; waits {
			if why := waiting[c.Destination].State; why != "" && c.State == stateTripped {
				c.State = why // the class of the rows says why it tripped
			}
			w.Closed = c
			waiting[c.Destination] = w
		}
	}
	for destination, w := range pending {
		if w.State = s.ownerProblem(destination); w.State != "" {
			waiting[destination] = w
		}
	}
	return slices.SortedFunc(maps.Values(waiting), func(a, b Waiting) int { return cmp.Compare(a.Destination, b.Destination) })
}

// stateTripped is the state that a relay reports for a destination that keeps refusing rows: its circuit breaker is
// open.
const stateTripped = "tripped"

// Running returns the relays, without those whose last heartbeat lags far behind the newest one.
func (s Standing) Running() []Relay {
	var newest time.Time
	for _, r := range s.Relays {
		if r.SeenAt.After(newest) {
			newest = r.SeenAt
		}
	}
	return slices.DeleteFunc(slices.Clone(s.Relays), func(r Relay) bool { return newest.Sub(r.SeenAt) > maxReportAge })
}

// closedDestinations returns the destinations that live relays report as closed, the latest report first. The caller
// overwrites as it goes, so it keeps the earliest report of each destination.
func (s Status) closedDestinations() (all []Closed) {
	for _, r := range s.Running() {
		all = append(all, r.Closed...)
	}
	slices.SortStableFunc(all, func(a, b Closed) int { return b.Since.Compare(a.Since) })
	return all
}

package mysql

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// A search must pass over all rows that wait behind a holder. If it is slow and finds nothing, polls leave its partition out
// for pauseFactor times as long, so that the relay does not keep the server busy.
const (
	slowSearch  = 250 * time.Millisecond
	pauseFactor = 4
	maxPause    = 5 * time.Second
)

// pollState is what a store remembers to save work. Its zero value is ready, and it is safe for concurrent use.
type pollState struct {
	// settled has, by lane, a lease under which no row of an earlier holder is left. Only a change of hands makes such rows.
	settled sync.Map

	// pausedUntil has a time.Time for some store.Place.
	pausedUntil sync.Map
}

// unsettled returns the leases whose lanes may have rows that another relay has left behind.
func (p *pollState) unsettled(leases []store.Lease) []store.Lease {
	return slices.DeleteFunc(slices.Clone(leases), func(l store.Lease) bool {
		settled, _ := p.settled.Load(l.Lane)
		return settled == l
	})
}

func (p *pollState) markSettled(leases []store.Lease) {
	for _, l := range leases {
		p.settled.Store(l.Lane, l)
	}
}

// forgetLanes is for lanes that are taken anew. A server that has lost commits may give out a token twice.
func (p *pollState) forgetLanes(leases []store.Lease) {
	for _, l := range leases {
		p.settled.Delete(l.Lane)
	}
}

func (p *pollState) noteEmptySearch(place store.Place, took time.Duration) {
	if took >= slowSearch {
		p.pausedUntil.Store(place, time.Now().Add(min(pauseFactor*took, maxPause)))
	}
}

func (p *pollState) withoutPaused(places []store.Place) []store.Place {
	return slices.DeleteFunc(places, func(place store.Place) bool {
		value, _ := p.pausedUntil.Load(place)
		until, _ := value.(time.Time)
		return time.Now().Before(until)
	})
}

package mysql

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// A search must pass over all rows that wait behind a holder. If it is slow and finds nothing several times in a row, polls leave
// its partition out for pauseFactor times as long, so that the relay does not keep the server busy.
const (
	slowSearch      = 250 * time.Millisecond
	minSlowSearches = 3
	pauseFactor     = 4
	maxPause        = 5 * time.Second
)

// pollState is what a store remembers to save work. Its zero value is ready, and it is safe for concurrent use.
type pollState struct {
	// settled has, by lane, a lease under which no row of an earlier holder is left. Only a change of hands makes such rows.
	settled sync.Map

	// slowPlaces has a slowPlace for some store.Place.
	slowPlaces sync.Map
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

// slowPlace is a partition whose last empty searches were slow.
type slowPlace struct {
	searches    int
	pausedUntil time.Time
}

func (p *pollState) slowPlaceOf(place store.Place) slowPlace {
	value, _ := p.slowPlaces.Load(place)
	slow, _ := value.(slowPlace)
	return slow
}

func (p *pollState) noteEmptySearch(place store.Place, took time.Duration) {
	var slow slowPlace
	if took >= slowSearch {
		slow.searches = p.slowPlaceOf(place).searches + 1
	}
	if slow.searches >= minSlowSearches {
		slow.pausedUntil = time.Now().Add(min(pauseFactor*took, maxPause))
	}
	p.slowPlaces.Store(place, slow)
}

func (p *pollState) withoutPaused(places []store.Place) []store.Place {
	return slices.DeleteFunc(places, func(place store.Place) bool { return time.Now().Before(p.slowPlaceOf(place).pausedUntil) })
}

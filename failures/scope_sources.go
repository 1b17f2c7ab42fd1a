package failures

import (
	"cmp"
	"slices"
	"sync"
)

// This section finds the source queues of the whole store, of a plan and of a group. Scopes and teams need them to
// decide who may see what.

// placedSource is a source queue, with a parked or dead-letter queue through which its failures have reached the store.
type placedSource struct {
	Source
	place int64 // the id of that [Place]
}

// knownSources returns the source queues whose failures have reached the store, whatever the scope. It takes them from
// the bins: each [bin] names one. Callers must not change the list.
func (t *tx) knownSources() []placedSource {
	usesCache := t.sources != nil && !t.mirrored()
	if t.loadedSources == nil && usesCache {
		t.loadedSources = t.sources.get(t.Counters["bins"]) // that counter has the id of the newest bin
	}
	if t.loadedSources != nil {
		return t.loadedSources
	}
	// The query ends with an extra row of place 0. Without that row it has failed midway, and the partial list must not
	// get into the shared cache.
	var s placedSource
	complete := false
	all := []placedSource{}
	t.Each(`SELECT b.place, p.broker, b.queue FROM {bins} b JOIN {places} p ON p.id = b.place UNION SELECT 0, '', '' ORDER BY 1 DESC`, nil,
		sqlArgs{&s.place, &s.Broker, &s.Queue}, func() {
			complete = s.place == 0
			if !complete {
				all = append(all, s)
			}
		})
	t.loadedSources = all
	if usesCache && complete {
		t.sources.set(t.Counters["bins"], t.loadedSources)
	}
	return t.loadedSources
}

// sourceCache keeps the result of [tx.knownSources] across transactions. A new source needs a new [bin], so the list is
// valid until the store gets another bin. It may still have a source whose bins retention has removed.
type sourceCache struct {
	mu      sync.Mutex
	lastBin int64 // the id of the newest bin when sources were read
	sources []placedSource
}

func (c *sourceCache) get(lastBin int64) []placedSource {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastBin != lastBin {
		return nil
	}
	return c.sources
}

func (c *sourceCache) set(lastBin int64, sources []placedSource) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastBin = lastBin
	c.sources = sources
}

// sourcesNamed finds the brokers for a record that names a queue without one, as older releases did. It returns the
// known sources of that name, if the function among accepts them. If there is none, it returns one with an empty
// Broker, which means any.
func (t *tx) sourcesNamed(queue string, among func(placedSource) bool) (found []Source) {
	for _, s := range t.knownSources() {
		if s.Queue == queue && among(s) {
			found = append(found, s.Source)
		}
	}
	if len(found) == 0 {
		return []Source{{Queue: queue}}
	}
	return found
}

// sources returns the queues that a plan concerns: those in which its messages have failed, and the queue to which it
// redirects them.
func (p *planRecord) sources(t *tx) []Source {
	all := slices.Clone(p.Origins)
	// An older release has stored the queues without their brokers. Then each broker counts that the plan may have
	// touched.
	if len(all) == 0 {
		isTouchedBroker := map[string]bool{}
		for _, s := range t.knownSources() {
			isTouchedBroker[s.Broker] = isTouchedBroker[s.Broker] || p.Places[s.place]
		}
		// Sources also has the queues of the messages that the plan has left out, but Places does not show their
		// brokers.
		leftSomeOut := len(p.Refused)+len(p.Taken) > 0 || p.Beyond > 0
		mayHaveTouched := func(s placedSource) bool { return leftSomeOut || isTouchedBroker[s.Broker] }
		for queue := range p.Sources {
			all = append(all, t.sourcesNamed(queue, mayHaveTouched)...)
		}
	}
	if p.Queue != "" {
		for _, in := range slices.Clone(all) {
			all = append(all, Source{in.Broker, p.Queue})
		}
	}
	return all
}

// sourcesOf returns the source queues of the bins, sorted and without duplicates.
func sourcesOf(bins []*namedBin) (all []Source) {
	for _, b := range bins {
		all = append(all, b.source())
	}
	slices.SortFunc(all, func(a, b Source) int { return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Queue, b.Queue)) })
	return slices.Compact(all)
}

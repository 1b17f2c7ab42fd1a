package app

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// queueFinder sorts the failure queues of one broker into those that serve takes, and those that it leaves.
type queueFinder struct {
	served *ServedBroker
	driver Broker
	named  []string // the queues to drain that the configuration names

	// neighbours are the finders of all entries for the same virtual host, in the file's order. This one is among them.
	neighbours []*queueFinder

	latest atomic.Pointer[foundQueues] // nil before the first scan
}

// foundQueues is the result of a scan.
type foundQueues struct {
	matched           map[string]matchedQueue // by name
	deadLetterSources []string                // of the queues that it takes
	failureSources                            // of all queues
	listed            []queues.FailureQueue   // all, with those that a failed list lacks
	left              []queues.FailureQueue   // all that it does not take
	untaken           []console.Untaken       // only those with messages
	counts            map[string]int64        // of those in left that could be counted
	uncountedSince    map[string]time.Time    // of the others
	countedAt         time.Time               // when the counting began
	gone              map[string]bool         // those in left that no longer exist
	namespaces        []string                // other than serve's, whose consumers park in a queue that it takes
	unrouted          []unroutedRead
	err               error // why queues or counts may be missing
	listErr           error // why queues may be missing
	noList            bool  // because of listErr, the scan has seen no queue
}

// matchedQueue is a queue that serve takes because of a pattern. A dead-letter queue has no source.
type matchedQueue struct{ source string }

var errNotScanned = errors.New("serve has not listed them yet")

func (f *queueFinder) current() *foundQueues {
	return cmp.Or(f.latest.Load(), &foundQueues{err: errNotScanned, noList: true})
}

func (found *foundQueues) names() []string { return slices.Sorted(maps.Keys(found.matched)) }

func (found *foundQueues) sources() (all []string) {
	for _, q := range found.matched {
		if q.source != "" {
			all = append(all, q.source)
		}
	}
	slices.Sort(all)
	return all
}

// scan lists and counts the broker's queues, and replaces the finder's result. The list and each count have the whole
// timeout.
func (f *queueFinder) scan(ctx context.Context, catalog *queues.Catalog, timeout time.Duration) *foundQueues {
	found := f.sortQueues(ctx, catalog, timeout)
	f.count(ctx, found, timeout)
	f.latest.Store(found)
	return found
}

func (f *queueFinder) sortQueues(ctx context.Context, catalog *queues.Catalog, timeout time.Duration) *foundQueues {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	listed, err := f.list(ctx, catalog)
	found := &foundQueues{matched: f.stillMatched(ctx, catalog), listErr: err, noList: err != nil && len(listed) == 0}
	for _, q := range listed {
		if f.served.takesNothing && f.served.leavesOutFailures(q) {
			continue
		}
		found.listed = append(found.listed, q)
		found.addSourcesOf(q, f.driver)
		taker, match := f.takerOf(ctx, catalog, q)
		_, draining := found.matched[q.Name]
		if q.Role == queues.RoleDead && (taker == f || draining) {
			found.deadLetterSources = append(found.deadLetterSources, q.Sources...)
		}
		switch {
		case taker == nil && !draining:
			found.left = append(found.left, q)
		case taker == f:
			f.take(q, match, found)
		}
	}
	if err != nil {
		f.addLiteralNames(ctx, found)
		f.remember(found)
	}
	f.leaveOutArchives(found)
	found.unrouted = f.readUnrouted(ctx, catalog, listed)
	found.deadLetterSources = f.completeSources(found)
	return found
}

// leaveOutArchives keeps a failure from counting, and alarming, a second time in a queue that only gets copies.
func (f *queueFinder) leaveOutArchives(found *foundQueues) {
	listed := nameSet(found.listed)
	isKnown := func(queue string) bool {
		_, isMatched := found.matched[queue]
		return listed[queue] || isMatched || slices.Contains(f.named, queue)
	}
	found.left = slices.DeleteFunc(found.left, func(q queues.FailureQueue) bool { return q.IsArchiveOf(isKnown) })
}

// list asks about the named queues if serve watches only those, and the broker has no list.
func (f *queueFinder) list(ctx context.Context, catalog *queues.Catalog) ([]queues.FailureQueue, error) {
	listed, err := catalog.Known(ctx)
	watchesByName := f.served.takesNothing && len(f.served.Queues) > 0 && !f.served.HasPatterns()
	if !watchesByName || !errors.Is(err, queues.ErrNoList) {
		return listed, err
	}
	var sources []string
	for _, q := range f.served.Queues {
		sources = append(sources, q.Name)
	}
	return catalog.KnownOf(ctx, sources)
}

func (f *queueFinder) take(q queues.FailureQueue, match matchedQueue, found *foundQueues) {
	if !slices.Contains(f.named, q.Name) {
		found.matched[q.Name] = match
	}
	if q.Namespace != "" && q.Namespace != f.served.Config.Namespace && !slices.Contains(found.namespaces, q.Namespace) {
		found.namespaces = append(found.namespaces, q.Namespace)
	}
}

// remember keeps the queues that an incomplete list lacks. A pattern takes none of them on old evidence.
func (f *queueFinder) remember(found *foundQueues) {
	before := f.current()
	isListed := nameSet(found.listed)
	wasLeft := nameSet(before.left)
	for _, q := range before.listed {
		_, matched := found.matched[q.Name]
		left := wasLeft[q.Name] && !before.gone[q.Name]
		if isListed[q.Name] || !left && !matched && !slices.Contains(f.named, q.Name) {
			continue
		}
		q.Counted = false
		q.Unacked = 0
		found.listed = append(found.listed, q)
		found.addSourcesOf(q, f.driver)
		if left && !matched {
			found.left = append(found.left, q)
		}
	}
}

func nameSet(all []queues.FailureQueue) map[string]bool {
	names := map[string]bool{}
	for _, q := range all {
		names[q.Name] = true
	}
	return names
}

// completeSources adds the sources that the names of the queues suggest, and those of earlier scans. A list may be
// incomplete, and the watch drops a queue that does not exist.
func (f *queueFinder) completeSources(found *foundQueues) []string {
	all := found.deadLetterSources
	for _, name := range slices.Concat(f.named, found.names()) {
		if source := queuename.Source(name); source != "" && source != name && queues.ParkedSource(f.driver, name) == "" {
			all = append(all, source)
		}
	}
	if found.listErr != nil {
		all = append(all, f.current().deadLetterSources...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// stillMatched returns the queues of the last scan, except those that are certainly gone or in use. A list may be
// incomplete, and RabbitMQ's takes a dead-letter queue for a work queue while it is empty and consumed.
func (f *queueFinder) stillMatched(ctx context.Context, catalog *queues.Catalog) map[string]matchedQueue {
	kept := map[string]matchedQueue{}
	for name, match := range f.current().matched {
		if q, listed := catalog.Listed(ctx, name); listed {
			if q.Live == "" && q.InUse == "" && !q.Forwards {
				kept[name] = match
			}
		} else if _, err := f.driver.Depth(ctx, name); !errors.Is(err, broker.ErrMissing) {
			kept[name] = match
		}
	}
	return kept
}

// takerOf returns the finder whose entry takes q, or nil. A name counts more than a pattern.
func (f *queueFinder) takerOf(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (*queueFinder, matchedQueue) {
	for _, n := range f.neighbours {
		if slices.Contains(n.named, q.Name) {
			return n, matchedQueue{}
		}
	}
	consumed := slices.ContainsFunc(f.neighbours, func(n *queueFinder) bool { return n.served.consumes(q.Name) })
	if f.served.takesNothing || consumed || q.Doubtful() || q.Live != "" || q.InUse != "" || q.Forwards {
		return nil, matchedQueue{}
	}
	for _, n := range f.neighbours {
		if match, matches := n.match(ctx, catalog, q); matches {
			return n, match
		}
	}
	return nil, matchedQueue{}
}

func (f *queueFinder) match(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (matchedQueue, bool) {
	// On RabbitMQ a queue may have a * in its name. An entry that names such a queue means only that one.
	matches := func(patterns []queuePattern, name string, queueOf func(string) string) bool {
		return matchesAny(slices.DeleteFunc(slices.Clone(patterns), func(p queuePattern) bool {
			_, isName := catalog.Listed(ctx, queueOf(p.Name))
			return isName && p.Name != name
		}), name)
	}
	for _, source := range append([]string{queues.ParkedSource(f.driver, q.Name)}, q.Sources...) {
		if source != "" && f.parkedQueue(source) == q.Name && matches(f.served.queuePatterns, source, f.parkedQueue) {
			return matchedQueue{source}, true
		}
	}
	return matchedQueue{}, q.Role == queues.RoleDead && matches(f.served.deadLetterPatterns, q.Name, func(name string) string { return name })
}

func (f *queueFinder) parkedQueue(source string) string {
	parked, _ := f.driver.ParkedPlace(source)
	return parked
}

// addLiteralNames finds RabbitMQ's queues with a * in their names, for which serve needs no management API.
func (f *queueFinder) addLiteralNames(ctx context.Context, found *foundQueues) {
	add := func(queue string, match matchedQueue) {
		if _, err := f.driver.Depth(ctx, queue); err == nil {
			found.matched[queue] = match
		}
	}
	if VHostOf(f.served.Config.URL) == "" || f.served.Config.SharedParked || f.served.takesNothing {
		return
	}
	for _, p := range f.served.queuePatterns {
		add(f.parkedQueue(p.Name), matchedQueue{p.Name})
	}
	for _, p := range f.served.deadLetterPatterns {
		add(p.Name, matchedQueue{})
	}
}

// onlySource goes by the name unless the broker shows exactly one source.
func onlySource(q queues.FailureQueue) string {
	if len(q.Sources) == 1 {
		return q.Sources[0]
	}
	return queuename.Source(q.Name)
}

// linkFinders gives each finder its neighbours. Only on RabbitMQ do entries with different namespaces see the same
// queues.
func (c *ServeConfig) linkFinders() {
	for _, b := range c.Brokers {
		for _, other := range c.Brokers {
			same := other == b || VHostOf(b.Config.URL) != "" && BrokerIDOf(b.Config.URL).Match(BrokerIDOf(other.Config.URL)) == queues.SameBroker
			if same && b.finder != nil && other.finder != nil {
				b.finder.neighbours = append(b.finder.neighbours, other.finder)
			}
		}
	}
}

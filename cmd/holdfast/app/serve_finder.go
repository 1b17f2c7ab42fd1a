package app

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// queueFinder lists the failure queues of one broker, and sorts them into two kinds. Serve takes the messages of some
// into its failure store, because the configuration names them or a pattern matches them. It leaves the others on the
// broker, and only counts their messages, for alarms and the console. Start at scan.
type queueFinder struct {
	served *ServedBroker
	driver Broker
	named  []string // the failure queues that serve takes because the configuration names them

	// Several brokers of the configuration may see the same queues. neighbours are their finders, in the file's order,
	// and include this one. See [ServeConfig.linkFinders].
	neighbours []*queueFinder

	latest atomic.Pointer[foundQueues] // nil before the first scan
}

// foundQueues is the result of a scan.
type foundQueues struct {
	listed         []queues.FailureQueue // the failure queues; after an error, also some from earlier scans
	failureSources                       // their sources

	// These describe the queues that serve takes.
	matched           map[string]matchedQueue // those that a pattern matches, by name
	deadLetterSources []string                // the sources of its dead-letter queues, named or matched
	namespaces        []string                // the namespaces of the consumers that park there, except serve's own

	// These describe the queues that serve leaves on the broker.
	left           []queues.FailureQueue
	untaken        []console.Untaken    // those of them that have messages, as the console shows them
	counts         map[string]int64     // messages, for each that could be counted
	uncountedSince map[string]time.Time // for each that should be countable, but is not
	countedAt      time.Time            // when the counting began
	gone           map[string]bool      // true for those that no longer exist

	unrouted []unroutedRead // retries that could not return to their queue

	err                error // why queues or counts may be missing
	listErr            error // why queues may be missing
	listFailedEntirely bool  // the list has shown no queue at all
}

// matchedQueue is a queue that serve takes because of a pattern. For a parked queue, source is the work queue that has
// matched a pattern under "queues". For a match under dead_letters, it is empty.
type matchedQueue struct{ source string }

var errNotScanned = errors.New("serve has not listed them yet")

func (f *queueFinder) current() *foundQueues {
	return cmp.Or(f.latest.Load(), &foundQueues{err: errNotScanned, listFailedEntirely: true})
}

// matchedNames returns the queues that patterns have matched, sorted.
func (found *foundQueues) matchedNames() []string { return slices.Sorted(maps.Keys(found.matched)) }

// matchedWorkQueues returns the work queues whose parked queues patterns have matched, sorted.
func (found *foundQueues) matchedWorkQueues() (all []string) {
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
	found := f.classifyQueues(ctx, catalog, timeout)
	f.count(ctx, found, timeout)
	f.latest.Store(found)
	return found
}

// classifyQueues lists the failure queues, and decides for each whether serve takes or leaves it.
func (f *queueFinder) classifyQueues(ctx context.Context, catalog *queues.Catalog, timeout time.Duration) *foundQueues {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	listed, err := f.list(ctx, catalog)
	found := &foundQueues{matched: f.stillMatched(ctx, catalog), listErr: err, listFailedEntirely: err != nil && len(listed) == 0}
	for _, q := range listed {
		if f.served.takesNothing && f.served.disregardsFailureQueue(q) { // serve only watches, and not this queue
			continue
		}
		found.listed = append(found.listed, q)
		found.addSourcesOf(q, f.driver)
		taker, match := f.takerOf(ctx, catalog, q) // f, a neighbour, or nil
		_, isStillTaken := found.matched[q.Name]   // since an earlier scan
		if q.Role == queues.RoleDead && (taker == f || isStillTaken) {
			found.deadLetterSources = append(found.deadLetterSources, q.Sources...)
		}
		switch {
		case taker == nil && !isStillTaken:
			found.left = append(found.left, q)
		case taker == f:
			f.take(q, match, found)
		}
	}
	if err != nil { // make up for what the list may lack
		f.addLiteralNames(ctx, found)
		f.carryOverUnlisted(found)
	}
	f.leaveOutArchives(found)
	found.unrouted = f.readUnrouted(ctx, catalog, listed)
	found.deadLetterSources = f.allDeadLetterSources(found)
	return found
}

// list returns the broker's failure queues. If the broker has no list, and serve only watches the queues that the
// configuration names, it looks up the failure queues of each of those.
func (f *queueFinder) list(ctx context.Context, catalog *queues.Catalog) ([]queues.FailureQueue, error) {
	listed, err := catalog.Known(ctx) // the failure queues that the broker lists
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

// take records in found that serve takes q.
func (f *queueFinder) take(q queues.FailureQueue, match matchedQueue, found *foundQueues) {
	if !slices.Contains(f.named, q.Name) {
		found.matched[q.Name] = match
	}
	isOtherNamespace := q.Namespace != "" && q.Namespace != f.served.Config.Namespace
	if isOtherNamespace && !slices.Contains(found.namespaces, q.Namespace) {
		found.namespaces = append(found.namespaces, q.Namespace)
	}
}

// leaveOutArchives drops the queues that only get copies of another queue's dead letters. Each failure would otherwise
// be counted, and raise an alarm, twice.
func (f *queueFinder) leaveOutArchives(found *foundQueues) {
	listed := nameSet(found.listed)
	isKnown := func(queue string) bool {
		_, isMatched := found.matched[queue]
		return listed[queue] || isMatched || slices.Contains(f.named, queue)
	}
	found.left = slices.DeleteFunc(found.left, func(q queues.FailureQueue) bool { return q.IsArchiveOf(isKnown) })
}

// carryOverUnlisted adds the queues of the last scan that an incomplete list lacks, so that serve goes on counting
// them. It matches none of them against a pattern, because what is known about them is old.
func (f *queueFinder) carryOverUnlisted(found *foundQueues) {
	before := f.current()
	isListed := nameSet(found.listed)
	wasLeft := nameSet(before.left)
	for _, q := range before.listed {
		_, matched := found.matched[q.Name]
		staysLeft := wasLeft[q.Name] && !before.gone[q.Name]
		stillMatters := staysLeft || matched || slices.Contains(f.named, q.Name)
		if isListed[q.Name] || !stillMatters {
			continue
		}
		q.Counted = false // the old list's numbers are outdated
		q.Unacked = 0
		found.listed = append(found.listed, q)
		found.addSourcesOf(q, f.driver)
		if staysLeft && !matched {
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

// allDeadLetterSources returns found.deadLetterSources with two additions. It guesses a source from the name of each
// dead-letter queue that serve takes, such as orders from orders.dlq. If the list is incomplete, it also keeps the
// sources of the last scan. A guessed source that does not exist counts as deleted, and so raises no alarm.
func (f *queueFinder) allDeadLetterSources(found *foundQueues) []string {
	all := found.deadLetterSources
	for _, name := range slices.Concat(f.named, found.matchedNames()) {
		source := queuename.Source(name)
		if source == "" || source == name {
			continue
		}
		if isParkedQueue := queues.ParkedSource(f.driver, name) != ""; !isParkedQueue {
			all = append(all, source)
		}
	}
	if found.listErr != nil {
		all = append(all, f.current().deadLetterSources...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// onlySource returns the work queue whose failures go to q. Unless the broker shows exactly one, it guesses from q's
// name, and may return "".
func onlySource(q queues.FailureQueue) string {
	if len(q.Sources) == 1 {
		return q.Sources[0]
	}
	return queuename.Source(q.Name)
}

// failureSources are the work queues that a scan has found through their failure queues.
type failureSources struct {
	parking       []string // those with a parked queue, whose consumers therefore use Holdfast
	deadLettering []string // those with a dead-letter queue

	deadLetterQueues []string // the dead-letter queues themselves, except those that may be work queues
}

// addSourcesOf adds the work queues whose failures go to the failure queue q. The work queue of a parked queue follows
// from its name, if that has the driver's form, and otherwise from q.Sources.
func (s *failureSources) addSourcesOf(q queues.FailureQueue, driver Broker) {
	if q.Role == queues.RoleDead {
		s.deadLettering = append(s.deadLettering, q.Sources...)
		if !q.Doubtful() { // a route or an unmistakable name shows that it holds failures
			s.deadLetterQueues = append(s.deadLetterQueues, q.Name)
		}
	} else if source := queues.ParkedSource(driver, q.Name); source != "" {
		s.parking = append(s.parking, source)
	} else if q.Role == queues.RoleParked {
		s.parking = append(s.parking, q.Sources...)
	}
}

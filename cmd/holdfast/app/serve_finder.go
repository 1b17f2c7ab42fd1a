package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// queueFinder lists the failure queues of one broker, and sorts them into two kinds. Serve takes the messages of some
// into its failure store, because the configuration names them or a pattern matches them. It leaves the others on the
// broker, and only counts their messages, for alarms and the console. Start at scan.
type queueFinder struct {
	served *ServedBroker
	driver Broker
	named  []string // the failure queues that serve takes because the configuration names them

	lookup *queueLookup // replaces scan in `holdfast console`; otherwise nil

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

	lookupResult // zero after a scan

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

// This is the part of a [queueFinder] that decides whether serve takes a failure queue, by the names and patterns under
// the settings "queues" and "dead_letters".

// takerOf returns the finder whose entry in the configuration takes q, or nil. An entry that names q wins over one with
// a pattern. No pattern takes a queue that may have live work.
func (f *queueFinder) takerOf(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (*queueFinder, matchedQueue) {
	for _, neighbour := range f.neighbours {
		if slices.Contains(neighbour.named, q.Name) {
			return neighbour, matchedQueue{}
		}
	}
	consumed := slices.ContainsFunc(f.neighbours, func(neighbour *queueFinder) bool { return neighbour.served.namesAsWorkQueue(q.Name) })
	mayHaveLiveWork := consumed || q.Doubtful() || mayBeInUse(q) // doubtful is a name such as payment.failed
	if f.served.takesNothing || mayHaveLiveWork {
		return nil, matchedQueue{}
	}
	for _, neighbour := range f.neighbours {
		if match, ok := neighbour.matchPatterns(ctx, catalog, q); ok {
			return neighbour, match
		}
	}
	return nil, matchedQueue{}
}

// mayBeInUse reports whether the broker shows that somebody may still need the messages of q: it seems to be a work
// queue, or its messages go on to another queue when they expire.
func mayBeInUse(q queues.FailureQueue) bool { return q.Live != "" || q.InUse != "" || q.Forwards }

// matchPatterns reports whether a pattern of f's entry matches q. The patterns under "queues" are for work queues, and
// match q if it is the parked queue of one. Those under dead_letters match q's own name.
func (f *queueFinder) matchPatterns(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (matchedQueue, bool) {
	// On RabbitMQ a queue may have a * in its name. An entry that names such a queue means only that one, and is no
	// pattern for others. failureQueueOf says which failure queue an entry would name.
	matches := func(patterns []queuePattern, name string, failureQueueOf func(entry string) string) bool {
		namesAnotherQueue := func(p queuePattern) bool {
			_, exists := catalog.Listed(ctx, failureQueueOf(p.Name))
			return exists && p.Name != name
		}
		return matchesAny(slices.DeleteFunc(slices.Clone(patterns), namesAnotherQueue), name)
	}
	for _, source := range append([]string{queues.ParkedSource(f.driver, q.Name)}, q.Sources...) {
		parksInQ := source != "" && f.parkedQueue(source) == q.Name
		if parksInQ && matches(f.served.queuePatterns, source, f.parkedQueue) {
			return matchedQueue{source: source}, true
		}
	}
	itself := func(entry string) string { return entry }
	return matchedQueue{}, q.Role == queues.RoleDead && matches(f.served.deadLetterPatterns, q.Name, itself)
}

func (f *queueFinder) parkedQueue(source string) string {
	parked, _ := f.driver.ParkedPlace(source)
	return parked
}

// stillMatched returns the queues that patterns matched in the last scan, except those that are certainly gone or in
// use. Matching them anew would lose some, because a list may be incomplete. Also, RabbitMQ's list shows a dead-letter
// queue as a work queue while serve consumes it and keeps it empty.
func (f *queueFinder) stillMatched(ctx context.Context, catalog *queues.Catalog) map[string]matchedQueue {
	kept := map[string]matchedQueue{}
	for name, match := range f.current().matched {
		if q, listed := catalog.Listed(ctx, name); listed {
			if !mayBeInUse(q) {
				kept[name] = match
			}
		} else if _, err := f.driver.Depth(ctx, name); !errors.Is(err, broker.ErrMissing) {
			kept[name] = match // the list lacks it, but the broker has not said that it is gone
		}
	}
	return kept
}

// addLiteralNames is called if the list has failed. On RabbitMQ, a pattern may in fact be the name of a queue that has
// a * in it. Serve can find such a queue over AMQP, without the management API, and adds it to found.matched.
func (f *queueFinder) addLiteralNames(ctx context.Context, found *foundQueues) {
	add := func(queue string, match matchedQueue) {
		if _, err := f.driver.Depth(ctx, queue); err == nil {
			found.matched[queue] = match
		}
	}
	// Only RabbitMQ has virtual hosts. With SharedParked, queuesToDrain has added the one parked queue already.
	if VHostOf(f.served.Config.URL) == "" || f.served.Config.SharedParked || f.served.takesNothing {
		return
	}
	for _, p := range f.served.queuePatterns {
		add(f.parkedQueue(p.Name), matchedQueue{source: p.Name})
	}
	for _, p := range f.served.deadLetterPatterns {
		add(p.Name, matchedQueue{})
	}
}

// linkFinders tells each finder which entries see the same queues, so that only one of them takes or counts each queue.
// That happens on RabbitMQ, if several entries name one virtual host with different namespaces.
func (c *ServeConfig) linkFinders() {
	for _, b := range c.Brokers {
		for _, other := range c.Brokers {
			if b.finder == nil || other.finder == nil { // it could not be opened
				continue
			}
			if other == b || isSameVirtualHost(b.Config.URL, other.Config.URL) {
				b.finder.neighbours = append(b.finder.neighbours, other.finder)
			}
		}
	}
}

func isSameVirtualHost(url, otherURL string) bool {
	return VHostOf(url) != "" && BrokerIDOf(url).Match(BrokerIDOf(otherURL)) == queues.SameBroker
}

// recount counts the queues of the last scan again, without listing them anew.
func (f *queueFinder) recount(ctx context.Context, timeout time.Duration) {
	before := f.latest.Load()
	found := *f.current()
	found.forgetListedCounts()
	f.count(ctx, &found, timeout)
	f.latest.CompareAndSwap(before, &found) // a lookup may have brought a newer list meanwhile
}

// forgetListedCounts makes [queueFinder.count] ask about each queue, instead of taking its number from the list.
func (found *foundQueues) forgetListedCounts() {
	found.left = slices.Clone(found.left)
	for i := range found.left {
		found.left[i].Counted = false
	}
}

// count counts the messages in the failure queues that serve leaves on the broker, and fills in the results in found.
// Each queue has the whole timeout.
func (f *queueFinder) count(ctx context.Context, found *foundQueues, timeout time.Duration) {
	found.err = found.listErr
	found.untaken = nil
	found.counts = map[string]int64{}
	found.countedAt = time.Now()
	found.uncountedSince = map[string]time.Time{}
	found.gone = map[string]bool{}
	if f != f.neighbours[0] { // of the finders that see the same queues, only the first counts them
		return
	}
	counter := contents.Counter{Driver: f.driver}
	for i, count := range counter.Places(ctx, found.left, timeout) { // one count for each queue, in their order
		q := found.left[i]
		missing := errors.Is(count.Err, broker.ErrMissing)
		switch {
		case slices.Contains(found.stored, q.Name): // a serve empties it, so its count means nothing
			found.err = errFilledByAnotherServe
		case count.Messages == contents.Uncounted, missing && found.listFailedEntirely:
			// RabbitMQ also calls a queue missing while its node is down. Without a list, nothing confirms that it is
			// gone.
			found.noteUncounted(q.Name, count.Err, f.current())
		case q.Doubtful() && count.Consumers > 0:
			// Only its name suggests failures, and somebody consumes it. So it is taken for a work queue such as
			// payment.failed, and gets no count.
		default:
			found.gone[q.Name] = missing
			found.addCount(q, int64(count.Messages))
		}
	}
}

func (found *foundQueues) addCount(q queues.FailureQueue, messages int64) {
	found.counts[q.Name] = messages
	if messages > 0 {
		found.untaken = append(found.untaken, console.Untaken{Queue: q.Name, Messages: messages, Source: onlySource(q), MayBeLive: q.Doubtful()})
	}
}

// noteUncounted records that a queue could not be counted. It also records since when, which raises a warning. But if
// serve has never had the permission to count the queue, it may be another team's, and gets no such time.
func (found *foundQueues) noteUncounted(queue string, err error, before *foundQueues) {
	found.err = cmp.Or(found.err, fmt.Errorf("%s: %w", queue, err))
	since, wasUncounted := before.uncountedSince[queue]
	_, wasCounted := before.counts[queue]
	switch {
	case wasUncounted:
		found.uncountedSince[queue] = since
	case wasCounted, !errors.Is(err, broker.ErrPermission):
		found.uncountedSince[queue] = time.Now()
	}
}

// On RabbitMQ, a retry waits in a delay queue and then returns to its work queue by a binding. If it finds no way back,
// it lands in the queue NAMESPACE.unrouted, and its work queue looks empty and healthy. So scans read that queue, to
// warn in the state of the work queues concerned.

// unroutedLifetime is how long serve reuses a read of an unrouted queue while its count stays the same. Reads should be
// rare, because each hides the messages from commands for a moment.
const unroutedLifetime = 5 * time.Minute

// unroutedRead says whose retries were in an unrouted queue, and when it was read.
type unroutedRead struct {
	queues.Unrouted
	at time.Time
}

// readUnrouted returns a read of each unrouted queue that has messages, reusing those of the last scan where it can.
func (f *queueFinder) readUnrouted(ctx context.Context, catalog *queues.Catalog, listed []queues.FailureQueue) (all []unroutedRead) {
	before := f.current().unrouted
	for _, q := range listed {
		if q.Role != queues.RoleStrays || q.Messages == 0 { // RoleStrays is the role of an unrouted queue
			continue
		}
		i := slices.IndexFunc(before, func(last unroutedRead) bool { return last.Queue == q.Name && last.Messages == q.Messages })
		isRecent := i >= 0 && time.Since(before[i].at) < unroutedLifetime
		if isRecent && !before[i].WasCutShort() {
			all = append(all, before[i])
			continue
		}
		read, _ := catalog.ReadUnrouted(ctx, q) // after an error, read says that any queue's retries may be there
		all = append(all, unroutedRead{read, time.Now()})
	}
	return all
}

// unroutedRetriesOf returns a warning if retries of the work queue source could not return, or "". After an incomplete
// read, any queue's retries may be there. That doubt is reported only for a queue with a parked queue, which shows that
// its consumers use Holdfast.
func (found *foundQueues) unroutedRetriesOf(source string) string {
	for _, u := range found.unrouted {
		text := u.Describe(source)
		isConcerned := u.Has(source) || slices.Contains(found.parking, source)
		if text != "" && isConcerned {
			return u.Queue + " " + text
		}
	}
	return ""
}

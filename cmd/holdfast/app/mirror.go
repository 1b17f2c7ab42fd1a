package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/embedded"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// This file makes the mirror on which `holdfast console` works: it finds the failure queues to copy, and watches their
// work queues. Start at [StoreService.Mirror].

// Mirror sets up `holdfast console`, which shows the primary broker's failed messages without moving them. It returns a
// mirror, which does not run yet, and keeps its copies in svc's database. Use it instead of [StoreService.Server].
//
// Each of names is a work queue, a topic or a failure queue. Without names, the mirror finds all failure queues.
// acceptCharge allows a first read that has side effects, such as counting as a delivery.
func (svc *StoreService) Mirror(ctx context.Context, names []string, acceptCharge bool, logger *slog.Logger) (*failures.Mirror, error) {
	b := svc.Config.PrimaryBroker()
	mustExist := Config{URL: b.Config.URL, MustExist: true}
	if missing, hasNoBroker := errors.AsType[*embedded.NoBrokerError](mustExist.checkExists()); hasNoBroker { // the path may be mistyped
		cmp.Or(logger, slog.Default()).Warn("holdfast: the embedded broker does not exist, and is created empty", "folder", missing.Dir)
	}
	opened, err := svc.openDriver(ctx, b)
	if err != nil {
		return nil, err
	}
	svc.consoleBrokers = []console.Broker{{Name: b.Name, Driver: opened, Rules: b.limitsLookup(opened)}}
	if err := svc.Config.checkSensitiveKeys(opened); err != nil {
		return nil, b.errorf("sensitive_keys: %w", err)
	}
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	sources := &mirrorSources{served: b, broker: opened, names: names}
	m, err := failures.NewMirror(ctx, failures.New(db), failures.MirrorConfig{
		Broker: b.Name, Driver: opened, Rules: b.limitsLookup(opened), Find: sources.find, Unread: sources.whyIncomplete,
		AcceptCharge: acceptCharge, Policy: svc.Config.Policy, Logger: logger, Folder: svc.Config.StateFolder,
	})
	svc.Config.Console.Mirror = m
	svc.Config.Console.ServeConfig = func() string { return b.serveConfig(sources.latest.Load(), len(names) == 0) }
	svc.store = failures.New(db)
	// The watch gives the queues their states: see [StoreService.WatchForMirror].
	b.watch = sources.newWatch(svc.consoleBrokers[0])
	b.watch.lastScan = func() *foundQueues { return sources.countsAsScan(m.Status()) }
	svc.polledSources = func() []string { return sources.queuesWhoseHoldsToCount(m.Status()) }
	return m, err
}

// serveConfig returns the output of `holdfast console --print-config`: a configuration file with which serve would move
// the messages of the found queues into a store. allQueues says that the command named no queue. The file has no URL,
// because that may have a password.
func (b *ServedBroker) serveConfig(found *mirrorListing, allQueues bool) string {
	text := "# holdfast serve --config serve.yaml\n# It moves the messages of these queues into the store.\n" +
		"# It takes the broker's URL from HOLDFAST_BROKER.\nstore:\n  url: sqlite:failures.db\nbrokers:\n  " + DefaultBroker + ":\n" +
		fmt.Sprintf("    namespace: %q\n", b.Config.Namespace)
	if allQueues {
		text += "    queues: [\"*\"] # watches every queue, and takes what Holdfast's consumers park\n"
	} else if len(found.workQueues) > 0 {
		text += "    queues:\n"
		for _, queue := range found.workQueues {
			text += fmt.Sprintf("      - %q\n", queue)
		}
	}
	if len(found.drainable) > 0 {
		text += "    dead_letters:\n"
	}
	for _, queue := range found.drainable {
		text += fmt.Sprintf("      - %q\n", queue)
	}
	for _, queue := range found.doubtful {
		text += fmt.Sprintf("    # left out, because a service may need its messages: %q\n", queue)
	}
	for _, queue := range found.archives {
		text += fmt.Sprintf("    # left out, because it only gets copies of another queue's dead letters: %q\n", queue)
	}
	for _, gap := range found.gaps {
		text += fmt.Sprintf("    # not read: %q\n", gap)
	}
	return text + formatHeaders(dlqformat.InUse())
}

// formatHeaders returns the section "headers" of serve's file, or "" if h is empty. That section names the headers in
// which the user's own code records a failure.
func formatHeaders(h dlqformat.Custom) string {
	text := formatHeaderList("error", h.Error) + formatHeaderList("origin", h.Origin) +
		formatHeaderList("counter", h.Counter) + formatHeaderList("remove", h.Remove) + formatHeaderList("payload", h.Payload)
	if text == "" {
		return ""
	}
	return "headers:\n" + text
}

func formatHeaderList(key string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	text := "  " + key + ":\n"
	for i, name := range names {
		if !slices.Contains(names[:i], name) {
			text += fmt.Sprintf("    - %q\n", name)
		}
	}
	return text
}

// mirrorSources finds the failure queues whose messages `holdfast console` copies into its temporary database, the
// mirror. The mirror calls find at each refresh.
type mirrorSources struct {
	served        *ServedBroker
	broker        Broker
	names         []string                 // from the command line; empty means all queues
	resolvedNames atomic.Pointer[[]string] // what the last search has resolved them to
	latest        atomic.Pointer[mirrorListing]
}

// mirrorListing is the result of the last search.
type mirrorListing struct {
	kept           []queues.FailureQueue // the queues to copy, whose messages wait for a person
	stored         []string              // those of kept whose messages a failure store has taken
	archives       []string              // left out, because they only get copies of another queue's dead letters
	gaps           []queues.Gap          // what else the copy lacks, and why
	costly         bool                  // each request to the broker is paid for: see [queues.Catalog].CostlyList
	failureSources                       // the work queues whose failures go to kept

	// For the file that --print-config writes, each queue of kept goes into one of these.
	workQueues []string // the work queues of parked queues, for the setting "queues"
	drainable  []string // for the setting dead_letters
	doubtful   []string // left out, because a service may need their messages
}

// find lists the queues to copy, and keeps the details in s.latest.
func (s *mirrorSources) find(ctx context.Context) (sources []failures.MirrorSource, err error) {
	catalog := s.served.catalog(s.broker, DefaultTimeout)
	listing, err := s.list(ctx, catalog)
	if err != nil {
		return nil, err
	}
	archives := s.leaveOutArchives(ctx, catalog, &listing)
	found := &mirrorListing{kept: listing.Kept(), archives: archives, costly: catalog.CostlyList}
	for _, q := range listing.Kept() {
		source := mirrorSource(q)
		// Free tells the mirror that browsing q counts towards no delivery limit.
		source.Free = catalog.CostlyList && s.hasHarmlessDeadLetters(ctx, q)
		sources = append(sources, source)
		found.addSourcesOf(q, s.broker)
		s.noteIfStored(ctx, q, found)
		parkedFor := queues.ParkedSource(s.broker, q.Name)
		// If all queues share one parked queue, that is named after the namespace, not after a work queue.
		isParkedQueueOfOne := q.Role == queues.RoleParked && parkedFor != "" && parkedFor != s.served.Config.Namespace
		switch {
		case mayBeNeeded(ctx, catalog, q):
			found.doubtful = append(found.doubtful, q.Name)
		case isParkedQueueOfOne:
			found.workQueues = append(found.workQueues, parkedFor)
		default:
			found.drainable = append(found.drainable, q.Name)
		}
	}
	// The other queues with failed messages become gaps: warnings that the copy lacks their messages.
	listing.Queues = slices.DeleteFunc(listing.Queues, func(q queues.FailureQueue) bool { return s.needsNoWarning(q, found) })
	found.gaps = append(catalog.NotKept(ctx, listing), found.gaps...)
	s.latest.Store(found)
	return sources, nil
}

// mayBeNeeded reports whether a service may still need the messages of q. If only its name suggests failures, its first
// messages decide.
func mayBeNeeded(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) bool {
	if q.InUse != "" {
		return true
	}
	return q.Doubtful() && !catalog.HasOnlyFailures(ctx, q)
}

// needsNoWarning reports whether the messages of q need no warning that the copy lacks them. That is so for retries,
// which have not failed for good. It is also so for the hold queue of a known work queue, which the console's pages
// read from the broker.
func (s *mirrorSources) needsNoWarning(q queues.FailureQueue, found *mirrorListing) bool {
	holdsFor := func(source string) bool { return s.broker.HoldPlace(source) == q.Name }
	isKnownHold := q.Role == queues.RoleHold && slices.ContainsFunc(found.parking, holdsFor)
	return q.Role == queues.RoleRetry || isKnownHold
}

// leaveOutArchives removes archives from listing, unless the command line names them. An archive gets copies of another
// queue's dead letters: each failure would count twice, and a replay would empty the archive.
//
// It returns the queues that the routes prove to be archives. A queue that only seems to be one is removed too, but
// gets a gap in listing instead.
func (s *mirrorSources) leaveOutArchives(ctx context.Context, catalog *queues.Catalog, listing *queues.Listing) (archives []string) {
	whole := queues.Listing{Queues: slices.Clone(listing.Queues)}
	listing.Queues = slices.DeleteFunc(listing.Queues, func(q queues.FailureQueue) bool {
		if s.isNamed(q.Name) {
			return false
		}
		if whole.HasOnlyCopies(q) {
			archives = append(archives, q.Name)
			return true
		}
		// original names the queue of which q seems to be an archive, if any. Rivals get the same dead letters as q,
		// and are at least as likely to have the originals.
		original := cmp.Or(whole.OriginalByName(q), strings.Join(catalog.Rivals(ctx, whole, q), " or "))
		if original != "" {
			why := fmt.Sprintf("it may be an archive of %s: to read it, run holdfast console %s", original, textfmt.ShellOperands(q.Name))
			listing.Gaps = append(listing.Gaps, queues.Gap{Queue: q.Name, Why: why})
		}
		return original != ""
	})
	return archives
}

// noteIfStored adds a gap if a serve moves the messages of q into a failure store. The queue is then empty, which must
// not be taken to mean that nothing has failed.
func (s *mirrorSources) noteIfStored(ctx context.Context, q queues.FailureQueue, found *mirrorListing) {
	drainer, can := s.broker.(broker.Drainer)
	if !can {
		return
	}
	if drained, _ := drainer.Drained(ctx, q.Name); drained { // if the broker fails, reading the queue reports that
		found.stored = append(found.stored, q.Name)
		found.gaps = append(found.gaps, queues.Gap{Queue: q.Name, Why: "a failure store has taken its messages: the console of holdfast serve shows them"})
	}
}

// hasHarmlessDeadLetters reports whether q is a dead-letter queue that can be browsed without the user's consent. On
// SQS and Pub/Sub, the driver cannot tell dead letters from work, so the catalog's verdict on q is needed.
func (s *mirrorSources) hasHarmlessDeadLetters(ctx context.Context, q queues.FailureQueue) bool {
	if q.ReadKind() != readcost.DeadLetters {
		return false
	}
	described, err := readcost.Describe(ctx, s.broker, q.Name)
	return err == nil && described.Cost(ctx, readcost.DeadLetters).Level <= readcost.Harmless
}

// mirrorSource describes q for a mirror. If only its name suggests failures, each message must have a record of one.
func mirrorSource(q queues.FailureQueue) failures.MirrorSource {
	source := failures.MirrorSource{Queue: q.Name, Messages: q.Messages, Parked: q.Evidence == queues.EvidenceOurs}
	if q.Doubtful() {
		source.Check = func(m *broker.Stored) error { return queues.CheckTaking(q, HasFailureRecord(m)) }
	}
	return source
}

// whyIncomplete tells people what the last search has left out.
func (s *mirrorSources) whyIncomplete() (all []string) {
	found := s.latest.Load()
	for _, gap := range found.gaps {
		all = append(all, gap.String())
	}
	return all
}

// This section turns the operands of `holdfast console` into the failure queues whose messages it shows. People type
// what they know: a work queue, a topic or a dead-letter queue.

// list returns the failure queues for the names on the command line, or all if there are none. It records in
// s.resolvedNames what those names mean.
func (s *mirrorSources) list(ctx context.Context, catalog *queues.Catalog) (all queues.Listing, err error) {
	if len(s.names) == 0 {
		all, err = catalog.All(ctx)
		if errors.Is(err, queues.ErrNoList) {
			err = fmt.Errorf("%w: %w", broker.ErrConfig, err)
		}
		if err != nil {
			return all, fmt.Errorf("%w\nname the queues instead, as in: holdfast console orders invoices.dlq", err)
		}
	}
	var named []string
	for _, typed := range s.names {
		name, err := s.resolve(ctx, catalog, typed)
		if err != nil {
			return all, err
		}
		l, err := s.lookUpQueueOrTopic(ctx, catalog, name)
		if err != nil {
			return all, explainMissing(ctx, catalog, typed, err)
		}
		all.Merge(l)
		named = slices.Concat(named, []string{name.Queue}, name.Groups)
	}
	s.resolvedNames.Store(&named)
	return all, nil
}

// resolve finds what a typed name means. A topic usually means its consumer groups. But if serve's file lists it as a
// dead-letter queue, it means the topic's own records.
func (s *mirrorSources) resolve(ctx context.Context, catalog *queues.Catalog, typed string) (resolve.Name, error) {
	name, err := catalog.Resolve(ctx, typed)
	if containsQueue(s.served.DeadLetters, typed) || containsQueue(s.served.Unchecked, typed) {
		name.Groups = nil
	}
	return name, err
}

// isNamed reports whether the command line means a queue, in any spelling or by its topic.
func (s *mirrorSources) isNamed(queue string) bool {
	named := s.resolvedNames.Load()
	return named != nil && slices.Contains(*named, queue)
}

// explainMissing returns the error for a name that could not be looked up, with a suggestion if it seems mistyped.
func explainMissing(ctx context.Context, catalog *queues.Catalog, typed string, err error) error {
	if mistyped := catalog.Mistyped(ctx, typed, err); mistyped != nil {
		return mistyped
	}
	return fmt.Errorf("%s: %w", typed, err)
}

// lookUpQueueOrTopic returns the failure queues for one name. For a topic, those are the failure queues of its groups,
// and the dead-letter queues that are named after the topic.
func (s *mirrorSources) lookUpQueueOrTopic(ctx context.Context, catalog *queues.Catalog, name resolve.Name) (all queues.Listing, err error) {
	if len(name.Groups) == 0 {
		return s.lookUp(ctx, catalog, name.Queue)
	}
	for _, group := range name.Groups {
		l := catalog.Of(ctx, group)
		catalog.Search(ctx, &l)        // adds shared dead-letter queues, such as error.queue, that have its messages
		catalog.AddBlindSpots(ctx, &l) // notes the failures that lie in no queue
		all.Merge(l)
	}
	all.Merge(catalog.TopicOnlyListing(ctx, name)) // the dead-letter queues under the topic's own name
	if len(all.Kept()) == 0 {                      // Kept are the queues whose messages wait for a person
		all.Gaps = append(all.Gaps, queues.Gap{Queue: name.Queue, Why: noFailureQueue})
	}
	return all, nil
}

const noFailureQueue = "no parked or dead-letter queue of it was found"

// lookUp returns the failure queues of one queue, which may also be a failure queue itself. It fails if the broker
// cannot describe the first of them, as for a mistyped name.
func (s *mirrorSources) lookUp(ctx context.Context, catalog *queues.Catalog, name string) (listing queues.Listing, err error) {
	place := topology.Namespace(s.served.Config.Namespace).Place(name)
	// These are Holdfast's own delay, hold, receipt and lock queues.
	if slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceReceipts, topology.PlaceOrder}, place) {
		return listing, fmt.Errorf("%w: its messages are still on their way: name the queue that the service consumes", broker.ErrConfig)
	}
	if containsQueue(s.served.Unchecked, name) { // serve's file says that all its messages have failed
		q := catalog.Describe(ctx, name)
		q.Evidence = queues.EvidenceStated
		return queues.Listing{Queues: []queues.FailureQueue{q}}, nil
	}
	listing = catalog.OfForReading(ctx, name) // its failure queues; a topic of dead letters yields itself
	catalog.Search(ctx, &listing)
	catalog.AddBlindSpots(ctx, &listing)
	if len(listing.Kept()) == 0 {
		listing.Gaps = append(listing.Gaps, queues.Gap{Queue: name, Why: noFailureQueue})
		q := catalog.Describe(ctx, name)
		if q.Live != "" || catalog.IsGroupOfWork(ctx, name) { // it is a work queue
			return listing, nil
		}
		listing.Queues = append(listing.Queues, q) // it may be a failure queue itself, which its messages will show
	}
	if kept := listing.Kept(); len(kept) > 0 {
		_, err = broker.DescribeQueue(ctx, s.broker, kept[0].Name)
	}
	return listing, err
}

// `holdfast console` runs no serve. To show the queues' states all the same, it polls them with serve's [queueWatch],
// and feeds that from the mirror.

// WatchForMirror polls the queues until ctx ends, so that `holdfast console` shows the same states as serve would. It
// polls more often at first. Call [StoreService.Mirror] before.
func (svc *StoreService) WatchForMirror(ctx context.Context, monitor *BrokerMonitor) error {
	b := svc.Config.PrimaryBroker()
	b.watch.Look = func() console.Look { return monitor.consoleLook(b) }
	for pause := time.Second; wait.Sleep(ctx, pause); pause = min(2*pause, queueWatchInterval) {
		survey := surveyQueues(ctx, svc.store, []*queueWatch{b.watch}, nil) // nil adds no queues to those that it chooses
		_ = svc.store.SourceQueues().Record(ctx, survey)                    // if this keeps failing, the states become unknown
	}
	return nil
}

// newWatch returns the watch that gives the queues their states, as serve's does.
func (s *mirrorSources) newWatch(b console.Broker) *queueWatch {
	w := newQueueWatch(b)
	w.settings = s.served.watchSettings
	w.onlyWatches = true
	w.failureSources = func() failureSources { return s.latest.Load().failureSources }
	w.drainedSources = func() []string { return slices.Concat(w.failureSources().parking, w.failureSources().deadLettering) }
	w.shouldWatch = s.served.watchesByPattern
	if len(s.names) > 0 {
		w.shouldWatch = s.isNamed
	}
	if s.served.catalog(s.broker, DefaultTimeout).CostlyList {
		w.holdInterval = minCostlyScanInterval // each request to this broker is paid for
	}
	return w
}

// countsAsScan gives the watch the mirror's counts of the failure queues, in the form of a scan by serve. It has no
// counts while the mirror is reading.
func (s *mirrorSources) countsAsScan(status failures.MirrorStatus) *foundQueues {
	if status.Reading {
		return &foundQueues{err: errNotScanned}
	}
	found := &foundQueues{left: s.latest.Load().kept, counts: map[string]int64{}}
	for _, q := range status.Queues {
		found.counts[q.Queue] = int64(q.Messages + q.Newer) // at the last read, and since
		// If some messages may be live work, their growth must not be taken for new dead letters. So count only those
		// that were copied.
		if q.Live > 0 {
			found.counts[q.Queue] = int64(q.Read)
		}
	}
	for _, queue := range s.latest.Load().stored { // a serve empties these, so their counts mean nothing
		delete(found.counts, queue)
		found.err = errFilledByAnotherServe
	}
	return found
}

// queuesWhoseHoldsToCount returns the work queues whose held messages an open page of the console counts. (Holdfast's
// consumers hold failing messages in a separate queue while their service seems to be at fault.) Where each request is
// paid for, it returns only the queues with parked messages. For the others, pages show the count of the watch's last
// poll.
func (s *mirrorSources) queuesWhoseHoldsToCount(status failures.MirrorStatus) []string {
	found := s.latest.Load()
	coverage := s.served.watch.latest.Load()
	return slices.DeleteFunc(slices.Clone(found.parking), func(source string) bool {
		parked, _ := s.broker.ParkedPlace(source)
		hasParked := func(q failures.MirrorQueue) bool { return q.Queue == parked && q.Read > 0 }
		isGone := coverage != nil && !slices.Contains(coverage.examined, source) // examined are known to exist
		isNotWorthItsCost := found.costly && !slices.ContainsFunc(status.Queues, hasParked)
		return isGone || s.served.isExcludedFromWatch(source) || isNotWorthItsCost
	})
}

package app

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A [queueWatch] polls the work queues of one broker, and hands their numbers to the store, which raises the alarms.
// serve_queue_choice.go decides which queues those are.

const (
	queueWatchInterval = 15 * time.Second // the interval at which the failure store's server polls the watches
	queueWatchTimeout  = 15 * time.Second // for the questions about one queue
)

// queueWatch collects the numbers of one broker's work queues, such as their backlog and consumers. From those, the
// failure store's server judges each queue's state, and raises alarms.
//
// [surveyQueues] has the steps of one poll. serve_queue_choice.go chooses the queues, [queueWatch.poll] counts them,
// [queueWatch.addLimits] looks up their limits, and [queueWatch.addDeadLetters] adds their dead letters.
type queueWatch struct {
	console.Broker // its Look returns the doctor's last poll
	settings       watchSettings
	logger         *slog.Logger

	// shouldWatch chooses among all queues of the broker. If it is nil, serve does not discover queues by itself.
	shouldWatch func(queue string) bool

	// These give the results of the last scan for failure queues.
	drainedSources func() []string       // the work queues whose dead letters are taken
	failureSources func() failureSources // all work queues that have a failure queue
	lastScan       func() *foundQueues   // the failure queues that stay on the broker, with their counts

	onlyWatches bool   // no message is moved into a store
	host        string // how alarms name the broker

	// seen has the queues of earlier polls, to recognise new ones. It is nil until a list was complete.
	seen map[string]bool

	connectionLost bool          // the server cannot connect to the broker, whatever the management API says
	holdInterval   time.Duration // between two counts of a hold queue, where those cost money; otherwise 0

	pace     askingPace        // how many queues one poll reaches
	counter  *contents.Counter // counts held messages; nil before the first poll
	names    queueNameCache
	limitsAt map[string]time.Time          // when each queue's limits were looked up
	latest   atomic.Pointer[watchCoverage] // what the last poll has covered, and what it has missed

	unreachable atomic.Bool // at the last poll

	mu        sync.Mutex           // guards these two while a poll's questions run concurrently
	skipUntil map[string]time.Time // the queues that are not asked about for now
	answers   map[string]answer    // by queue
}

// newQueueWatch returns a watch that knows no failure queues, and discovers no queues. The caller replaces those
// defaults.
func newQueueWatch(b console.Broker) *queueWatch {
	if b.Look == nil {
		b.Look = func() console.Look { return console.Look{} }
	}
	return &queueWatch{
		Broker: b, pace: askingPace{queues: maxAskedQueues}, logger: slog.New(slog.DiscardHandler),
		drainedSources: func() []string { return nil }, failureSources: func() failureSources { return failureSources{} },
		lastScan:  func() *foundQueues { return &foundQueues{err: errNotScanned} },
		skipUntil: map[string]time.Time{}, limitsAt: map[string]time.Time{}, answers: map[string]answer{},
	}
}

// newQueueWatch returns the watch of b, with the settings of its entry in the configuration.
func (c *ServeConfig) newQueueWatch(b *ServedBroker, opened console.Broker) *queueWatch {
	w := newQueueWatch(opened)
	w.settings = b.watchSettings
	w.onlyWatches = c.OnlyWatches()
	if b.Name == DefaultBroker { // that name would tell people nothing
		w.host = hostOf(b.Config.URL)
	} else {
		w.host = b.Name
	}
	if c.namesNoQueue() || len(b.queuePatterns) > 0 {
		w.shouldWatch = b.watchesByPattern
	}
	return w
}

// watchQueues gives each broker a watch, and has the server poll them, whether or not anybody has the console open.
func (s *Site) watchQueues() {
	var watches []*queueWatch
	for _, b := range s.brokers {
		opened, _ := s.Service.Opened(b.Name) // StoreService.Server has opened all brokers
		opened.Look = b.consoleLook
		w := s.Service.Config.newQueueWatch(b.ServedBroker, opened)
		w.logger = s.logger
		w.drainedSources = b.deadLetterSources
		w.failureSources = func() failureSources { return b.finder.current().failureSources }
		w.lastScan = b.finder.current
		if b.guard.newCatalog().CostlyList {
			w.holdInterval = minCostlyScanInterval
		}
		b.watch = w
		watches = append(watches, w)
	}
	s.Server.WatchQueues(func(ctx context.Context, failed []incident.Source) incident.Survey {
		for _, w := range watches {
			w.connectionLost = cannotConnect(s.Server, w.Name)
		}
		survey := surveyQueues(ctx, s.Service.store, watches, failed)
		for _, w := range watches {
			survey.Unreachable[w.Name] = w.isUnreachable(survey.Queues)
			w.unreachable.Store(survey.Unreachable[w.Name])
		}
		return survey
	})
}

// surveyQueues polls all watches concurrently, and returns their queues together with the doctor's findings. failed are
// the work queues of which the store has failed messages.
func surveyQueues(ctx context.Context, store *failures.Store, watches []*queueWatch, failed []incident.Source) incident.Survey {
	directory, _ := store.SourceQueues().Directory(ctx) // the server reports a database that fails
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}, Unreachable: map[string]bool{}, Hosts: map[string]string{}}
	survey.Listings = make([]incident.Listing, len(watches))
	polled := make([][]incident.Queue, len(watches))
	looks := make([]console.Look, len(watches))
	var asking sync.WaitGroup
	for i, w := range watches {
		looks[i] = w.Look()
		asking.Go(func() {
			stored := storedOn(w.Name, directory, failed)
			polled[i] = w.poll(ctx, looks[i], stored)
			w.addLimits(ctx, polled[i], stored, looks[i])
			survey.Listings[i], polled[i] = w.addDeadLetters(polled[i], stored)
			w.noteNew(polled[i], looks[i])
		})
	}
	asking.Wait()
	for i, w := range watches {
		survey.Hosts[w.Name] = w.host
		if look := looks[i]; look.Facts != nil && look.Err == nil {
			survey.Findings[w.Name] = w.findingsOf(look, polled[i])
			findings.AddToQueues(polled[i], look.Report, look.VHost)
		}
	}
	survey.Queues = slices.Concat(polled...)
	return survey
}

// findingsOf returns the doctor's findings that matter for alarms: the acute ones, which are announced, and those that
// explain the state of a watched queue. It leaves out those about ignored queues.
func (w *queueWatch) findingsOf(look console.Look, watched []incident.Queue) []incident.DoctorFinding {
	return slices.DeleteFunc(findings.Of(look.Report, look.VHost), func(f incident.DoctorFinding) bool {
		// OfState says that a queue's state shows the same problem as the finding.
		isEvidence := f.OfState && slices.ContainsFunc(watched, func(q incident.Queue) bool { return q.Queue == f.Queue })
		matters := f.Acute || isEvidence
		isIgnored := f.Queue != "" && matchesAny(w.settings.ignored, f.Queue)
		return !matters || isIgnored
	})
}

// noteNew sets IsNew on the queues that earlier polls have not seen. A backlog without a consumer raises no alarm if
// its queue seems long abandoned, but a new queue cannot be that.
func (w *queueWatch) noteNew(all []incident.Queue, look console.Look) {
	for i, q := range all {
		all[i].IsNew = w.seen != nil && !w.seen[q.Queue]
	}
	lastScan := w.lastScan()
	failureScanFailed := lastScan.err != nil && len(lastScan.left) == 0
	isPartial := w.whyListIsIncomplete(&brokerView{Look: look}) != nil || failureScanFailed
	if w.seen == nil && isPartial {
		return // the queues that this list lacks would later seem new
	}
	// Nothing else removes deleted queues from w.seen. Once it is very large, it starts again with those of this poll.
	if w.seen == nil || len(w.seen) > 10*maxWatchedQueues {
		w.seen = map[string]bool{}
	}
	for _, q := range all {
		w.seen[q.Queue] = true
	}
	for name := range listedQueues(look) { // also unwatched ones, which may be recognised as work queues later
		w.seen[name] = true
	}
}

package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	queueWatchInterval = 15 * time.Second // the interval at which the failure store's server polls the watches
	queueWatchTimeout  = 15 * time.Second // for the questions about one queue

	// These say how often a queue's limits, such as its TTL, are looked up again. For a queue that can be paused, they
	// decide whether a pause is safe. For one that may raise an alarm, they only add a sentence to that.
	limitsLifetime       = time.Minute
	unwellLimitsLifetime = 10 * time.Minute
)

// queueWatch collects the numbers of one broker's work queues, such as their backlog and consumers. From those, the
// failure store's server judges each queue's state, and raises alarms.
//
// [surveyQueues] has the steps of one poll. serve_queue_choice.go chooses the queues, serve_queue_poll.go counts them,
// and serve_queue_dead_letters.go adds their dead letters.
type queueWatch struct {
	console.Broker // its Look returns the doctor's last poll
	settings       watchSettings
	logger         *slog.Logger

	// matches chooses among all queues of the broker. If it is nil, serve does not discover queues by itself.
	matches func(queue string) bool

	// These give the results of the last scan for failure queues.
	drainedSources func() []string       // the work queues whose dead letters are taken
	failureSources func() failureSources // all work queues that have a failure queue
	deadLetters    func() *foundQueues   // the failure queues that stay on the broker, with their counts

	onlyWatches bool   // no message is moved into a store
	host        string // how alarms name the broker

	// seen has the queues of earlier polls, to recognise new ones. It is nil until a list was complete.
	seen map[string]bool

	connectionLost bool          // the server cannot connect to the broker, whatever the management API says
	holdInterval   time.Duration // between two counts of a hold queue, where those cost money; otherwise 0

	pace     askingPace
	counter  *contents.Counter // counts held messages; nil before the first poll
	names    queueNameCache
	limitsAt map[string]time.Time // when each queue's limits were looked up
	latest   atomic.Pointer[watchCoverage]

	unreachable atomic.Bool // at the last poll

	mu        sync.Mutex           // guards these two while a poll's questions run concurrently
	skipUntil map[string]time.Time // the queues that are not asked about for now
	answers   map[string]answer    // by queue
}

// watchCoverage says what the last poll has covered.
type watchCoverage struct {
	examined []string // the watched queues that are known to exist, which the doctor should examine
	gaps     []string // sentences for people about what is not watched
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
		deadLetters: func() *foundQueues { return &foundQueues{err: errNotScanned} },
		skipUntil:   map[string]time.Time{}, limitsAt: map[string]time.Time{}, answers: map[string]answer{},
	}
}

func (c *ServeConfig) newQueueWatch(b *ServedBroker, shown console.Broker) *queueWatch {
	w := newQueueWatch(shown)
	w.settings = b.watchSettings
	w.onlyWatches = c.OnlyWatches()
	if b.Name == DefaultBroker {
		w.host = hostOf(b.Config.URL)
	} else {
		w.host = b.Name
	}
	if c.namesNoQueue() || len(b.queuePatterns) > 0 {
		w.matches = b.watchesByPattern
	}
	return w
}

func (w *queueWatch) current() *watchCoverage { return cmp.Or(w.latest.Load(), &watchCoverage{}) }

// watchQueues gives each broker a watch, and has the server poll them, whether or not anybody has the console open.
func (s *Site) watchQueues() {
	var watches []*queueWatch
	for _, b := range s.brokers {
		shown, _ := s.Service.Opened(b.Name) // StoreService.Server has opened all brokers
		shown.Look = b.consoleLook
		w := s.Service.Config.newQueueWatch(b.ServedBroker, shown)
		w.logger = s.logger
		w.drainedSources = b.deadLetterSources
		w.failureSources = func() failureSources { return b.finder.current().failureSources }
		w.deadLetters = b.finder.current
		if b.guard.newCatalog().CostlyList {
			w.holdInterval = minCostlyScanInterval
		}
		b.watch = w
		watches = append(watches, w)
	}
	s.Server.WatchQueues(func(ctx context.Context, failed []incident.Source) incident.Survey {
		for _, w := range watches {
			w.connectionLost = hasLost(s.Server, w.Name)
		}
		survey := surveyQueues(ctx, s.Service.store, watches, failed)
		for _, w := range watches {
			answered := slices.ContainsFunc(survey.Queues, func(q incident.Queue) bool {
				return q.Broker == w.Name && q.Ready != incident.Unknown && !q.KeepsDeadLetters
			})
			refused := slices.ContainsFunc(survey.Queues, func(q incident.Queue) bool { return q.Broker == w.Name && q.Trouble == incident.Refused })
			survey.Unreachable[w.Name] = !answered && (w.connectionLost || w.cannotListQueues() || w.onlyWatches && refused)
			w.unreachable.Store(survey.Unreachable[w.Name])
		}
		return survey
	})
}

// cannotListQueues reports whether a serve that only watches has failed to list the broker's queues. Such a serve
// drains no queue, so no failing drain would tell it that the broker is lost.
func (w *queueWatch) cannotListQueues() bool {
	look := w.Look()
	return w.onlyWatches && (w.names.err != nil || look.VHost != "" && (look.Err != nil || look.Facts != nil && look.Facts.RabbitMQ == nil))
}

// surveyQueues polls all watches concurrently, and returns their queues together with the doctor's findings. failed are
// the work queues of which the store has failed messages.
func surveyQueues(ctx context.Context, store *failures.Store, watches []*queueWatch, failed []incident.Source) incident.Survey {
	directory, _ := store.SourceQueues().Directory(ctx) // the server reports a database that fails
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}, Unreachable: map[string]bool{}, Hosts: map[string]string{}}
	survey.Listings = make([]incident.Listing, len(watches))
	found := make([][]incident.Queue, len(watches))
	looks := make([]console.Look, len(watches))
	var asking sync.WaitGroup
	for i, w := range watches {
		looks[i] = w.Look()
		asking.Go(func() {
			stored := storedOn(w.Name, directory, failed)
			found[i] = w.poll(ctx, looks[i], stored)
			w.addLimits(ctx, found[i], stored, looks[i])
			survey.Listings[i], found[i] = w.addDeadLetters(found[i], stored)
			w.noteNew(found[i], looks[i])
		})
	}
	asking.Wait()
	for i, w := range watches {
		survey.Hosts[w.Name] = w.host
		if look := looks[i]; look.Facts != nil && look.Err == nil {
			survey.Findings[w.Name] = w.findingsOf(look, found[i])
			findings.AddToQueues(found[i], look.Report, look.VHost)
		}
	}
	survey.Queues = slices.Concat(found...)
	return survey
}

// findingsOf returns the doctor's findings that matter for alarms: the acute ones, which are announced, and those that
// explain the state of a watched queue. It leaves out those about ignored queues.
func (w *queueWatch) findingsOf(look console.Look, watched []incident.Queue) []incident.DoctorFinding {
	return slices.DeleteFunc(findings.Of(look.Report, look.VHost), func(f incident.DoctorFinding) bool {
		isEvidence := f.OfState && slices.ContainsFunc(watched, func(q incident.Queue) bool { return q.Queue == f.Queue })
		return !f.Acute && !isEvidence || f.Queue != "" && matchesAny(w.settings.ignored, f.Queue)
	})
}

// noteNew sets IsNew on the queues that earlier polls have not seen. A backlog without a consumer raises no alarm if
// its queue seems long abandoned, but that cannot be true of a new queue.
func (w *queueWatch) noteNew(all []incident.Queue, look console.Look) {
	for i, q := range all {
		all[i].IsNew = w.seen != nil && !w.seen[q.Queue]
	}
	found := w.deadLetters()
	isPartial := w.whyUnlisted(&brokerView{Look: look}) != nil || found.err != nil && len(found.left) == 0
	if w.seen == nil && isPartial {
		return // the queues that this list lacks would later seem new
	}
	if w.seen == nil || len(w.seen) > 10*maxWatchedQueues { // the limit bounds the memory for deleted queues
		w.seen = map[string]bool{}
	}
	for _, q := range all {
		w.seen[q.Queue] = true
	}
	for name := range listedQueues(look) { // also unwatched ones, which may be recognised as work queues later
		w.seen[name] = true
	}
}

// storedOn picks the queues of one broker out of what the database knows.
func storedOn(brokerName string, directory queuestate.Directory, failed []incident.Source) (stored storedQueues) {
	for _, source := range failed {
		if source.Broker == brokerName {
			stored.failed = append(stored.failed, source.Queue)
		}
	}
	for source, entry := range directory.Queues {
		if source.Broker != brokerName {
			continue
		}
		if entry.KeepsDeadLetters {
			stored.keepDeadLetters = append(stored.keepDeadLetters, source.Queue)
			continue
		}
		stored.tracked = append(stored.tracked, source.Queue)
		if entry.Expected {
			stored.expected = append(stored.expected, source.Queue)
		}
		if entry.Unwell {
			stored.unwell = append(stored.unwell, source.Queue)
		}
		if entry.HasReported {
			stored.reported = append(stored.reported, source.Queue)
		}
		if entry.Replicas > 0 || entry.Paused() {
			stored.controlled = append(stored.controlled, source.Queue)
		}
	}
	return stored
}

// noteCoverage records which queues the doctor should examine, and what serve cannot watch. It logs a warning when
// there are more such gaps than before. ranked has all queues that were chosen, also those beyond maxWatchedQueues.
func (w *queueWatch) noteCoverage(ranked []string, view *brokerView) {
	coverage := &watchCoverage{examined: slices.DeleteFunc(slices.Clone(ranked), func(name string) bool { return !w.answers[name].exists })}
	if n := len(ranked) - maxWatchedQueues; n > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve watches at most %d queues of %s. It leaves out %d, such as %.100q: list some under ignore", maxWatchedQueues, w.Name, n, ranked[maxWatchedQueues]))
	}
	if n := len(coverage.examined); n > maxAskedQueues && view.VHost == "" {
		coverage.examined = coverage.examined[:maxAskedQueues]
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("The doctor examines only %d of the %d watched queues of %s", maxAskedQueues, n, w.Name))
	}
	if err := w.whyUnlisted(view); w.matches != nil && err != nil && !errors.Is(err, errNotScanned) && (w.onlyWatches || !errors.Is(err, errNoQueueList)) {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Some queues of %s may not be watched: %v", w.Name, err))
	}
	if uncounted := slices.Sorted(maps.Keys(w.deadLetters().uncountedSince)); len(uncounted) > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve cannot count the dead letters in %.100q on %s, so new ones raise no alarm", uncounted[0], w.Name))
	}
	if len(coverage.gaps) > len(w.current().gaps) {
		w.logger.Warn("holdfast: " + strings.Join(coverage.gaps, ". "))
	}
	w.latest.Store(coverage)
}

// addLimits looks up the limits, such as a TTL, of the queues that can be paused or may raise an alarm. They are
// stored, so that a command with only the database can tell whether a pause would lose messages, and an alarm can say
// what the broker will delete.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, stored storedQueues, look console.Look) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	listed := listedQueues(look)
	maps.DeleteFunc(w.limitsAt, func(name string, at time.Time) bool {
		age := time.Since(at)
		return age > unwellLimitsLifetime || age > max(limitsLifetime, w.holdInterval) && slices.Contains(stored.controlled, name)
	})
	for i, q := range all {
		keptAlive := listed[q.Queue] != nil && expires(listed[q.Queue]) // by the question
		wanted := slices.Contains(stored.controlled, q.Queue) || q.Ready != incident.Unknown && !keptAlive && slices.Contains(stored.unwell, q.Queue)
		if _, current := w.limitsAt[q.Queue]; current || q.Trouble == incident.Unreachable || !wanted {
			continue
		}
		limits := queues.GatherForPause(ctx, w.Driver, w.Rules, q.Queue)
		if ctx.Err() != nil {
			return
		}
		all[i].Limits = limits
		w.limitsAt[q.Queue] = time.Now()
	}
}

// hasLost reports whether one of the server's tasks, such as a drain, cannot connect or log in to the broker.
func hasLost(server *failures.Server, brokerName string) bool {
	return slices.ContainsFunc(server.TaskErrors(), func(t failures.TaskError) bool {
		return t.Broker == brokerName && (errors.Is(t.Err, broker.ErrUnreachable) || errors.Is(t.Err, broker.ErrCredentials))
	})
}

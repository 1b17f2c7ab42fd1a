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
	queueWatchInterval = 15 * time.Second // as a server has it
	queueWatchTimeout  = 15 * time.Second

	// The limits of a queue decide whether it may be paused. For one that is only unwell, they add a sentence to its alarm.
	limitsLifetime       = time.Minute
	unwellLimitsLifetime = 10 * time.Minute
)

// queueWatch asks one broker about its source queues, for their states.
type queueWatch struct {
	console.Broker
	settings watchSettings
	logger   *slog.Logger

	// matches chooses among all queues of the broker. If it is nil, they are not listed.
	matches        func(queue string) bool
	drainedSources func() []string
	failureSources func() failureSources

	deadLetters func() *foundQueues // the last count of the failure queues that nothing takes

	onlyWatches bool
	host        string // for alarms

	// present has all queues of the last complete list, or is nil.
	present map[string]bool

	lost      bool          // the server cannot connect, whatever the management API says
	holdPause time.Duration // between two questions about a hold, where those are costly

	pace     askingPace
	counter  *contents.Counter // nil before the first look
	names    queueNameCache
	limitsAt map[string]time.Time // by queue
	latest   atomic.Pointer[watchCoverage]

	unreachable atomic.Bool // at the last look

	mu      sync.Mutex
	nextAt  map[string]time.Time // by queue
	answers map[string]answer    // by queue
}

// watchCoverage is what the last look has covered.
type watchCoverage struct {
	examined []string // by the doctor
	gaps     []string // for people
}

func newQueueWatch(b console.Broker) *queueWatch {
	if b.Look == nil {
		b.Look = func() console.Look { return console.Look{} }
	}
	return &queueWatch{
		Broker: b, pace: askingPace{queues: maxAskedQueues}, logger: slog.New(slog.DiscardHandler),
		drainedSources: func() []string { return nil }, failureSources: func() failureSources { return failureSources{} },
		deadLetters: func() *foundQueues { return &foundQueues{err: errNotScanned} },
		nextAt:      map[string]time.Time{}, limitsAt: map[string]time.Time{}, answers: map[string]answer{},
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

// watchQueues has the server look at the queues of all brokers, whether or not a page is open.
func (s *Site) watchQueues() {
	var watches []*queueWatch
	for _, b := range s.brokers {
		shown, _ := s.Service.Opened(b.Name) // the server has opened each
		shown.Look = b.consoleLook
		w := s.Service.Config.newQueueWatch(b.ServedBroker, shown)
		w.logger = s.logger
		w.drainedSources = b.deadLetterSources
		w.failureSources = func() failureSources { return b.finder.current().failureSources }
		w.deadLetters = b.finder.current
		if b.guard.newCatalog().CostlyList {
			w.holdPause = minCostlyScanInterval
		}
		b.watch = w
		watches = append(watches, w)
	}
	s.Server.WatchQueues(func(ctx context.Context, failed []incident.Source) incident.Survey {
		for _, w := range watches {
			w.lost = hasLost(s.Server, w.Name)
		}
		survey := surveyQueues(ctx, s.Service.store, watches, failed)
		for _, w := range watches {
			answered := slices.ContainsFunc(survey.Queues, func(q incident.Queue) bool {
				return q.Broker == w.Name && q.Ready != incident.Unknown && !q.KeepsDeadLetters
			})
			refused := slices.ContainsFunc(survey.Queues, func(q incident.Queue) bool { return q.Broker == w.Name && q.Trouble == incident.Refused })
			survey.Unreachable[w.Name] = !answered && (w.lost || w.isBlind() || w.onlyWatches && refused)
			w.unreachable.Store(survey.Unreachable[w.Name])
		}
		return survey
	})
}

// isBlind is for a serve that has no drain to notice a lost broker.
func (w *queueWatch) isBlind() bool {
	look := w.Look()
	return w.onlyWatches && (w.names.err != nil || look.VHost != "" && (look.Err != nil || look.Facts != nil && look.Facts.RabbitMQ == nil))
}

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

// findingsOf returns those that are acute, or that explain the state of a watched queue.
func (w *queueWatch) findingsOf(look console.Look, watched []incident.Queue) []incident.DoctorFinding {
	return slices.DeleteFunc(findings.Of(look.Report, look.VHost), func(f incident.DoctorFinding) bool {
		isEvidence := f.OfState && slices.ContainsFunc(watched, func(q incident.Queue) bool { return q.Queue == f.Queue })
		return !f.Acute && !isEvidence || f.Queue != "" && matchesAny(w.settings.ignored, f.Queue)
	})
}

// noteNew marks the queues that the last complete list lacked. Nobody can have abandoned those long ago.
func (w *queueWatch) noteNew(all []incident.Queue, look console.Look) {
	for i, q := range all {
		all[i].IsNew = w.present != nil && !w.present[q.Queue]
	}
	found := w.deadLetters()
	isPartial := w.whyUnlisted(&brokerView{Look: look}) != nil || found.err != nil && len(found.left) == 0
	if w.present == nil && isPartial {
		return
	}
	if w.present == nil || len(w.present) > 10*maxWatchedQueues {
		w.present = map[string]bool{}
	}
	for _, q := range all {
		w.present[q.Queue] = true
	}
	for name := range listedQueues(look) { // one may only get its role later
		w.present[name] = true
	}
}

func storedOn(brokerName string, directory queuestate.Directory, failed []incident.Source) (stored storedQueues) {
	for _, in := range failed {
		if in.Broker == brokerName {
			stored.failed = append(stored.failed, in.Queue)
		}
	}
	for in, l := range directory.Queues {
		if in.Broker != brokerName {
			continue
		}
		if l.KeepsDeadLetters {
			stored.keepDeadLetters = append(stored.keepDeadLetters, in.Queue)
			continue
		}
		stored.tracked = append(stored.tracked, in.Queue)
		if l.Expected {
			stored.expected = append(stored.expected, in.Queue)
		}
		if l.Unwell {
			stored.unwell = append(stored.unwell, in.Queue)
		}
		if l.HasReported {
			stored.reported = append(stored.reported, in.Queue)
		}
		if l.Replicas > 0 || l.Paused() {
			stored.steered = append(stored.steered, in.Queue)
		}
	}
	return stored
}

// noteCoverage gives the doctor its queues, and tells people what is left out.
func (w *queueWatch) noteCoverage(ranked []string, view *brokerView) {
	c := &watchCoverage{examined: slices.DeleteFunc(slices.Clone(ranked), func(name string) bool { return !w.answers[name].exists })}
	if n := len(ranked) - maxWatchedQueues; n > 0 {
		c.gaps = append(c.gaps, fmt.Sprintf("Serve watches at most %d queues of %s. It leaves out %d, such as %.100q: list some under ignore", maxWatchedQueues, w.Name, n, ranked[maxWatchedQueues]))
	}
	if n := len(c.examined); n > maxAskedQueues && view.VHost == "" {
		c.examined = c.examined[:maxAskedQueues]
		c.gaps = append(c.gaps, fmt.Sprintf("The doctor examines only %d of the %d watched queues of %s", maxAskedQueues, n, w.Name))
	}
	if err := w.whyUnlisted(view); w.matches != nil && err != nil && !errors.Is(err, errNotScanned) && (w.onlyWatches || !errors.Is(err, errNoQueueList)) {
		c.gaps = append(c.gaps, fmt.Sprintf("Some queues of %s may not be watched: %v", w.Name, err))
	}
	if lost := slices.Sorted(maps.Keys(w.deadLetters().uncountedSince)); len(lost) > 0 {
		c.gaps = append(c.gaps, fmt.Sprintf("Serve cannot count the dead letters in %.100q on %s, so new ones raise no alarm", lost[0], w.Name))
	}
	if len(c.gaps) > len(w.current().gaps) {
		w.logger.Warn("holdfast: " + strings.Join(c.gaps, ". "))
	}
	w.latest.Store(c)
}

// addLimits looks up what a pause would risk, for a command that has only the database, and what the broker deletes in an incident.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, stored storedQueues, look console.Look) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	listed := listedQueues(look)
	maps.DeleteFunc(w.limitsAt, func(name string, at time.Time) bool {
		age := time.Since(at)
		return age > unwellLimitsLifetime || age > max(limitsLifetime, w.holdPause) && slices.Contains(stored.steered, name)
	})
	for i, q := range all {
		keptAlive := listed[q.Queue] != nil && expires(listed[q.Queue]) // by the question
		wanted := slices.Contains(stored.steered, q.Queue) || q.Ready != incident.Unknown && !keptAlive && slices.Contains(stored.unwell, q.Queue)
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

func hasLost(server *failures.Server, brokerName string) bool {
	return slices.ContainsFunc(server.TaskErrors(), func(t failures.TaskError) bool {
		return t.Broker == brokerName && (errors.Is(t.Err, broker.ErrUnreachable) || errors.Is(t.Err, broker.ErrCredentials))
	})
}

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
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
)

const (
	queueWatchInterval = 15 * time.Second // as a server has it
	queueWatchTimeout  = 15 * time.Second

	limitsLifetime = time.Minute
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

	// oldLetters is [incident.Listing].Old, for a serve that onlyWatches.
	onlyWatches bool
	oldLetters  map[string]int64

	lost      bool          // the server cannot connect, whatever the management API says
	holdPause time.Duration // between two questions about a hold, where those are costly

	pace     askingPace
	refused  refused.Finder
	names    queueNameCache
	limitsAt map[string]time.Time // by queue
	latest   atomic.Pointer[watchCoverage]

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
		nextAt: map[string]time.Time{}, limitsAt: map[string]time.Time{}, answers: map[string]answer{},
	}
}

func (c *ServeConfig) newQueueWatch(b *ServedBroker, shown console.Broker) *queueWatch {
	w := newQueueWatch(shown)
	w.settings = b.watchSettings
	w.onlyWatches = c.OnlyWatches()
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
		shown.Look = b.look
		w := s.Service.Config.newQueueWatch(b.ServedBroker, shown)
		w.logger = s.logger
		w.drainedSources = b.deadLetterSources
		w.failureSources = func() failureSources { return b.finder.current().failureSources }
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
			answered := slices.ContainsFunc(survey.Queues, func(q incident.Queue) bool { return q.Broker == w.Name && q.Ready != incident.Unknown })
			survey.Unreachable[w.Name] = !answered && (w.lost || w.isBlind())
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
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}, Unreachable: map[string]bool{}}
	found := make([][]incident.Queue, len(watches))
	var asking sync.WaitGroup
	for i, w := range watches {
		look := w.Look()
		survey.Listings = append(survey.Listings, w.listing(look))
		if look.Facts != nil && look.Err == nil {
			survey.Findings[w.Name] = findings.Of(look.Report, look.VHost)
		}
		asking.Go(func() {
			stored := storedOn(w.Name, directory, failed)
			found[i] = w.poll(ctx, look, stored)
			w.addLimits(ctx, found[i], stored.steered)
		})
	}
	asking.Wait()
	survey.Queues = slices.Concat(found...)
	for i, w := range watches {
		isWatched := func(name string) bool {
			return slices.ContainsFunc(found[i], func(q incident.Queue) bool { return q.Queue == name })
		}
		if listing := &survey.Listings[i]; w.onlyWatches { // its state says more
			listing.Untaken = slices.DeleteFunc(listing.Untaken, func(q incident.FailureQueue) bool { return isWatched(q.Queue) })
		}
		if all, examined := survey.Findings[w.Name]; examined {
			survey.Findings[w.Name] = slices.DeleteFunc(all, func(f incident.DoctorFinding) bool {
				isEvidence := f.OfState && isWatched(f.Queue)
				return !f.Acute && !isEvidence || f.Queue != "" && matchesAny(w.settings.ignored, f.Queue)
			})
		}
	}
	return survey
}

func (w *queueWatch) listing(look console.Look) incident.Listing {
	l := incident.ListingOf(w.Name, look.Untaken, look.Unlisted)
	l.Sources = w.failureSources().byDeadLetterQueue
	l.Untaken = slices.DeleteFunc(l.Untaken, func(q incident.FailureQueue) bool {
		return matchesAny(w.settings.ignored, q.Queue) || q.Source != "" && matchesAny(w.settings.ignored, q.Source)
	})
	sawNothing := !l.Complete && len(l.Untaken)+len(w.failureSources().deadLetterQueues) == 0
	if !w.onlyWatches || sawNothing || errors.Is(look.Unlisted, errNotScanned) {
		return l
	}
	l.Old = map[string]int64{}
	if !l.Complete {
		maps.Copy(l.Old, w.oldLetters)
	}
	for _, q := range l.Untaken {
		l.Old[q.Queue] = q.Messages
		if w.oldLetters != nil {
			l.Old[q.Queue] = min(q.Messages, w.oldLetters[q.Queue])
		}
	}
	w.oldLetters = l.Old
	return l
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
		stored.tracked = append(stored.tracked, in.Queue)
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
	if len(c.gaps) > len(w.current().gaps) {
		w.logger.Warn("holdfast: " + strings.Join(c.gaps, ". "))
	}
	w.latest.Store(c)
}

// addLimits looks up what a pause would risk, for a command that has only the database.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, steered []string) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	maps.DeleteFunc(w.limitsAt, func(_ string, at time.Time) bool { return time.Since(at) > max(limitsLifetime, w.holdPause) })
	for i, q := range all {
		if _, current := w.limitsAt[q.Queue]; current || q.Trouble == incident.Unreachable || !slices.Contains(steered, q.Queue) {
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

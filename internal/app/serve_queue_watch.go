package app

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	queueWatchTimeout = 15 * time.Second
	queueWatchCalls   = 4 // at a time

	limitsLifetime = time.Minute

	// missingQueuePause spares RabbitMQ's log, which gets an error for each question about a missing queue.
	missingQueuePause = 2 * time.Minute
)

// queueWatch asks one broker about its source queues, for their states.
type queueWatch struct {
	console.Broker
	pause time.Duration // between two questions about one queue

	// deadLetterSources returns the queues whose dead letters serve takes. It may be nil.
	deadLetterSources func() []string

	refused  refused.Finder
	groups   groupCache
	limitsAt map[string]time.Time // by queue

	mu     sync.Mutex
	nextAt map[string]time.Time // by queue
}

func newQueueWatch(b console.Broker) *queueWatch {
	if b.Look == nil {
		b.Look = func() console.Look { return console.Look{} }
	}
	return &queueWatch{Broker: b, nextAt: map[string]time.Time{}, limitsAt: map[string]time.Time{}}
}

// WatchQueues has a server without a [Site] follow the queues of one broker.
func WatchQueues(server *failures.Server, store *failures.Store, b console.Broker) {
	watchWith(server, store, []*queueWatch{newQueueWatch(b)})
}

// watchQueues has the server look at the queues of all brokers, whether or not a page is open.
func (s *Site) watchQueues() {
	var watches []*queueWatch
	for _, b := range s.brokers {
		shown, _ := s.Service.Opened(b.Name) // the server has opened each
		shown.Look = b.look
		w := newQueueWatch(shown)
		w.deadLetterSources = b.deadLetterSources
		if b.guard.newCatalog().CostlyList {
			w.pause = minCostlyScanInterval
		}
		watches = append(watches, w)
	}
	watchWith(s.Server, s.Service.store, watches)
}

func watchWith(server *failures.Server, store *failures.Store, watches []*queueWatch) {
	server.WatchQueues(func(ctx context.Context, known []incident.Source) incident.Survey {
		ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout)
		defer cancel()
		steered := steeredQueues(ctx, store)
		survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}, Unreachable: map[string]bool{}}
		found := make([][]incident.Queue, len(watches))
		var asking sync.WaitGroup
		for i, w := range watches {
			look := w.Look()
			survey.Listings = append(survey.Listings, incident.ListingOf(w.Name, look.Untaken, look.Unlisted))
			if look.Facts != nil && look.Err == nil {
				survey.Findings[w.Name] = slices.DeleteFunc(findings.Of(look.Report, look.VHost), func(f incident.DoctorFinding) bool { return !f.Acute })
			}
			asking.Go(func() {
				found[i] = w.poll(ctx, look, slices.Concat(known, steered))
				w.addLimits(ctx, found[i], steered)
			})
		}
		asking.Wait()
		for i, w := range watches {
			answered := slices.ContainsFunc(found[i], func(q incident.Queue) bool { return q.Ready != incident.Unknown })
			survey.Unreachable[w.Name] = !answered && hasLost(server, w.Name)
		}
		survey.Queues = slices.Concat(found...)
		return survey
	})
}

func hasLost(server *failures.Server, brokerName string) bool {
	return slices.ContainsFunc(server.TaskErrors(), func(t failures.TaskError) bool {
		return t.Broker == brokerName && (errors.Is(t.Err, broker.ErrUnreachable) || errors.Is(t.Err, broker.ErrCredentials))
	})
}

// steeredQueues returns those that are paused, or could be.
func steeredQueues(ctx context.Context, store *failures.Store) (all []incident.Source) {
	directory, _ := store.SourceQueues().Directory(ctx) // the server reports a database that fails
	for in, l := range directory.Queues {
		if l.Replicas > 0 || l.Paused() {
			all = append(all, in)
		}
	}
	return all
}

// addLimits looks up what a pause would risk, for a command that has only the database.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, steered []incident.Source) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	maps.DeleteFunc(w.limitsAt, func(_ string, at time.Time) bool { return time.Since(at) > max(limitsLifetime, w.pause) })
	for i, q := range all {
		if _, current := w.limitsAt[q.Queue]; current || q.Trouble == incident.Unreachable || !slices.Contains(steered, q.Source) {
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

func (w *queueWatch) poll(ctx context.Context, look console.Look, known []incident.Source) []incident.Queue {
	listed := listedQueues(look)
	maps.DeleteFunc(w.nextAt, func(name string, at time.Time) bool {
		return time.Now().After(at) || listed[name] != nil && listed[name].State == "running"
	})
	watched := w.choose(ctx, look, listed, known)
	names := slices.Collect(maps.Keys(listed))
	totals := rabbitMQTotals(look, listed)
	all := make([]incident.Queue, len(watched))
	semaphore := make(chan struct{}, queueWatchCalls)
	var asking sync.WaitGroup
	for i, name := range slices.Collect(maps.Keys(watched)) { // in any order, so that a timeout does not always miss the same
		semaphore <- struct{}{}
		asking.Go(func() {
			all[i] = w.pollQueue(ctx, name, watched[name], listed, look)
			if len(listed) == 0 || listed[w.Driver.HoldPlace(name)] != nil { // otherwise another library consumes it
				w.addRefused(ctx, &all[i], names)
			}
			w.addTotals(ctx, &all[i], look, totals)
			<-semaphore
		})
	}
	asking.Wait()
	return all
}

// listedQueues returns what RabbitMQ's management API has last said, by queue.
func listedQueues(look console.Look) map[string]*management.Queue {
	listed := map[string]*management.Queue{}
	if look.Facts != nil && look.Facts.RabbitMQ != nil {
		for i := range look.Facts.RabbitMQ.Queues {
			if q := &look.Facts.RabbitMQ.Queues[i]; q.VHost == look.VHost {
				listed[q.Name] = q
			}
		}
	}
	return listed
}

func (w *queueWatch) pollQueue(ctx context.Context, name string, why watchReason, listed map[string]*management.Queue, look console.Look) incident.Queue {
	unlisted := func(queue string) bool { return look.Err == nil && len(listed) > 0 && listed[queue] == nil }
	q := w.countSource(ctx, name, listed[name], look)
	q.Source = incident.Source{Broker: w.Name, Queue: name}
	q.Every = w.pause
	q.Guessed = why == mayHaveService
	// RabbitMQ also calls a queue missing while its node is down.
	gone := unlisted(name) || listed[name] == nil && (look.VHost == "" || why < matchesPattern)
	if q.Trouble == incident.Missing && why != isNamed && gone {
		q.Trouble = incident.Deleted
	}
	if hold := w.Driver.HoldPlace(name); why >= matchesPattern {
		q.Held = w.countHeld(ctx, hold, unlisted(hold))
		if known := listed[hold]; known != nil && q.Held != incident.Unknown {
			q.Held += min(known.Unacked, max(q.Consumers, 0)) // a consumer takes the first held message for a moment, to see if it is due
		}
	}
	return q
}

func (w *queueWatch) countSource(ctx context.Context, name string, listed *management.Queue, look console.Look) incident.Queue {
	if listed == nil || !expires(listed) {
		return w.count(ctx, name)
	}
	q := uncountedQueue // a question over AMQP would keep the queue from expiring
	if look.Err == nil && listed.State == "running" {
		q.Ready = listed.Ready
		q.Consumers = listed.Consumers
	}
	return q
}

func (w *queueWatch) countHeld(ctx context.Context, hold string, unlisted bool) int64 {
	q := w.count(ctx, hold)
	if q.Trouble == incident.Missing && unlisted {
		return 0
	}
	return q.Ready
}

// addRefused counts messages that wait for a turn as held.
func (w *queueWatch) addRefused(ctx context.Context, q *incident.Queue, listed []string) {
	if q.Held == incident.Unknown {
		return
	}
	found, err := w.refused.Find(ctx, w.Driver, q.Queue, listed)
	q.Held += found.Messages
	if err != nil && q.Held == 0 && !errors.Is(err, broker.ErrPermission) { // or no hold would ever be over
		q.Held = incident.Unknown
	}
}

func expires(q *management.Queue) bool {
	_, has := q.InForce().Number(topology.ArgExpires)
	return has
}

var uncountedQueue = incident.Queue{Ready: incident.Unknown, Consumers: incident.Unknown, Held: incident.Unknown}

func (w *queueWatch) count(ctx context.Context, queue string) incident.Queue {
	q := uncountedQueue
	w.mu.Lock()
	_, paused := w.nextAt[queue]
	w.mu.Unlock()
	if paused {
		return q
	}
	depth, err := w.Driver.Depth(ctx, queue)
	if depth.Retained { // a topic is nobody's queue
		err = broker.ErrMissing
	}
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.Trouble = incident.TroubleOf(err)
	pause := w.pause
	if q.Trouble == incident.Missing && w.Look().VHost != "" {
		pause = max(pause, missingQueuePause)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if q.Trouble != incident.Unreachable {
		w.nextAt[queue] = time.Now().Add(pause)
	}
	return q
}

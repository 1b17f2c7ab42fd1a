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
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	queueWatchCalls = 4 // at a time

	// maxAskedQueues bounds the questions of one look. More queues take turns.
	maxAskedQueues = 200

	// askingTime is how long a look begins new questions. Each has its own timeout, so none fails for having come last.
	askingTime = 10 * time.Second

	// missingQueuePause spares RabbitMQ's log, which gets an error for each question about a missing queue.
	missingQueuePause = 2 * time.Minute
)

// answer is what is kept of the last question about a queue.
type answer struct {
	at     time.Time
	exists bool
	held   *contents.Held // nil until its hold has been asked about
}

func (w *queueWatch) poll(ctx context.Context, look console.Look, stored storedQueues) []incident.Queue {
	view := newBrokerView(look)
	if w.counter == nil {
		w.counter = &contents.Counter{Driver: w.Driver, Holds: contents.HoldsOf(w.Driver)}
	}
	maps.DeleteFunc(w.nextAt, func(name string, at time.Time) bool {
		return time.Now().After(at) || view.listed[name] != nil && view.listed[name].State == "running"
	})
	watched := w.choose(ctx, view, stored)
	maps.DeleteFunc(w.answers, func(name string, _ answer) bool { return watched[name] == 0 })
	ranked := watched.ranked()
	all := make([]incident.Queue, min(len(ranked), maxWatchedQueues))
	var toAsk []*incident.Queue
	for i := range all {
		q, name := &all[i], ranked[i]
		*q = uncountedQueue
		q.Source = incident.Source{Broker: w.Name, Queue: name}
		q.Guessed = watched[name] == mayHaveService
		q.MaxWait = w.settings.maxWaitOf(name)
		q.Ignored = matchesAny(w.settings.ignored, name)
		q.MayHoldDelayedTasks = view.withDelayedTasks[name]
		q.HeldFailed = w.lastFailedInHold(name, watched[name])
		view.describe(q)
		if w.lost {
			q.Ready = incident.Unknown
		}
		if q.Ready == incident.Unknown || watched[name] >= usesHoldfast {
			toAsk = append(toAsk, q)
		}
	}
	w.askInTurn(ctx, toAsk, watched, view)
	w.noteCoverage(ranked, view)
	return all
}

// describe adds what the management API has said.
func (v *brokerView) describe(q *incident.Queue) {
	listed := v.listed[q.Queue]
	if listed == nil || listed.State != "running" && listed.State != "idle" {
		return
	}
	q.Totals = v.totals[q.Queue]
	if q.Totals != nil {
		q.TotalsAge = time.Since(v.Facts.RabbitMQ.AskedAt)
	}
	countsConsumers := !listed.Brief || v.Facts.RabbitMQ.ListsClients()
	if v.Err == nil && (q.Totals != nil && countsConsumers || expires(listed)) {
		q.Ready = listed.Ready
		if countsConsumers {
			q.Consumers = listed.Consumers
		}
	}
}

// askingPace is how far the last look has got in which the broker answered.
type askingPace struct {
	queues int
	took   time.Duration
}

// extraWait is how much longer than usual each of n queues waits for its question.
func (p askingPace) extraWait(n int) time.Duration {
	skippedLooks := time.Duration((n - 1) / p.queues)
	return skippedLooks * (queueWatchInterval + max(p.took, askingTime/2))
}

// askInTurn begins with the queues that have waited longest for their question. Those that it does not reach stay as they are.
func (w *queueWatch) askInTurn(ctx context.Context, all []*incident.Queue, watched watchList, view *brokerView) {
	slices.SortStableFunc(all, func(a, b *incident.Queue) int { return w.answers[a.Queue].at.Compare(w.answers[b.Queue].at) })
	unlisted := slices.DeleteFunc(slices.Clone(all), func(q *incident.Queue) bool { return q.Ready != incident.Unknown })
	names := slices.Collect(maps.Keys(view.listed))
	semaphore := make(chan struct{}, queueWatchCalls)
	var asking sync.WaitGroup
	began := time.Now()
	reached := maxAskedQueues
	for i, q := range all[:min(len(all), maxAskedQueues)] {
		semaphore <- struct{}{}
		if i > 0 && time.Since(began) >= askingTime {
			reached = i
			break
		}
		asking.Go(func() {
			defer func() { <-semaphore }()
			ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout)
			defer cancel()
			w.askSource(ctx, q, watched[q.Queue], view)
			if watched[q.Queue] >= usesHoldfast {
				w.askHold(ctx, q, view, names)
			}
		})
	}
	asking.Wait()
	if !slices.ContainsFunc(all, func(q *incident.Queue) bool { return q.Trouble == incident.Unreachable }) {
		w.pace = askingPace{reached, time.Since(began)}
	}
	for _, q := range unlisted {
		q.Every = w.pace.extraWait(len(all))
	}
}

func (v *brokerView) lacks(queue string) bool {
	return v.Err == nil && len(v.listed) > 0 && v.listed[queue] == nil
}

func (w *queueWatch) askSource(ctx context.Context, q *incident.Queue, why watchReason, view *brokerView) {
	listed := view.listed[q.Queue]
	if listed == nil || !expires(listed) { // a question over AMQP would keep the queue from expiring
		w.countSource(ctx, q)
	}
	// RabbitMQ also calls a queue missing while its node is down.
	gone := view.lacks(q.Queue) || listed == nil && (view.VHost == "" || why < usesHoldfast)
	if q.Trouble == incident.Missing && why != isNamed && gone {
		q.Trouble = incident.Deleted
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answers[q.Queue] = answer{time.Now(), q.Trouble != incident.Deleted && q.Trouble != incident.Missing, w.answers[q.Queue].held}
}

// countSource leaves out the totals after an error. The queue is then judged by its depth.
func (w *queueWatch) countSource(ctx context.Context, q *incident.Queue) {
	if counter, can := w.Driver.(optional.TotalsCounter); can {
		if totals, err := counter.Totals(ctx, q.Queue); err == nil {
			q.Totals = &totals
		}
	}
	if q.Totals != nil && q.Totals.Ready.Known() {
		q.Ready = q.Totals.Ready.Or(incident.Unknown)
		q.Consumers = q.Totals.Consumers.Or(incident.Unknown)
		return
	}
	counted := w.count(ctx, q.Queue)
	q.Ready = counted.Ready
	q.Consumers = counted.Consumers
	q.Trouble = counted.Trouble
}

// askHold repeats the last count of a hold that is seldom asked about.
func (w *queueWatch) askHold(ctx context.Context, q *incident.Queue, view *brokerView, names []string) {
	hold := w.Driver.HoldPlace(q.Queue)
	w.mu.Lock()
	held := w.answers[q.Queue].held
	w.mu.Unlock()
	if held == nil || !w.isPaused(hold) {
		how := contents.HoldCount{QueueNames: names}
		if listed := view.listed[hold]; listed != nil {
			how.Listed = queues.FailureQueue{Messages: int(listed.Messages), Unacked: int(listed.Unacked), Counted: true}
			how.ListedAt = view.Facts.RabbitMQ.AskedAt
		}
		held = new(w.counter.Held(ctx, q.Queue, how))
		w.pauseAfter(hold, incident.TroubleOf(held.Err), w.holdPause)
		w.keepHeld(q.Queue, held)
	}
	q.Held = held.Messages
	q.HeldIsGuess = held.IsGuess
	q.HeldFailed = &held.Failed
	if errors.Is(held.Err, broker.ErrMissing) && view.lacks(hold) {
		q.Held = 0
	}
}

func (w *queueWatch) keepHeld(queue string, held *contents.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.answers[queue]
	last.held = held
	w.answers[queue] = last
}

// lastFailedInHold is for a queue whose turn does not come in this look.
func (w *queueWatch) lastFailedInHold(queue string, why watchReason) *queues.FailedCount {
	switch held := w.answers[queue].held; {
	case why < usesHoldfast:
		return &queues.FailedCount{}
	case held == nil:
		return new(queues.CountFailed(queues.Uncounted))
	default:
		return &held.Failed
	}
}

func expires(q *management.Queue) bool {
	_, has := q.InForce().Number(topology.ArgExpires)
	return has
}

var uncountedQueue = incident.Queue{Ready: incident.Unknown, Consumers: incident.Unknown, Held: incident.Unknown}

func (w *queueWatch) count(ctx context.Context, queue string) incident.Queue {
	q := uncountedQueue
	if w.isPaused(queue) {
		return q
	}
	depth, err := w.Driver.Depth(ctx, queue)
	if depth.Retained { // a topic is nobody's queue
		err = broker.ErrMissing
	}
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.Trouble = incident.TroubleOf(err)
	w.pauseAfter(queue, q.Trouble, 0)
	return q
}

func (w *queueWatch) isPaused(queue string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, paused := w.nextAt[queue]
	return paused
}

// pauseAfter says when a queue is asked about again.
func (w *queueWatch) pauseAfter(queue string, trouble incident.Trouble, pause time.Duration) {
	switch {
	case trouble == incident.Unreachable:
		return
	case trouble == incident.Missing && w.Look().VHost != "":
		pause = max(pause, missingQueuePause)
	case trouble == incident.Uncounted:
		pause = w.holdPause
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextAt[queue] = time.Now().Add(pause)
}

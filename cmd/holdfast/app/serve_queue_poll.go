package app

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This section has one poll of a [queueWatch]: it gets the numbers of each watched queue. On RabbitMQ, most come from
// the doctor's last snapshot of the management API. For the rest, the watch asks the driver about one queue at a time,
// which is called a question here. Questions are limited in number and time, so many queues take turns.
//
// If a queue's consumers may use Holdfast (its reason is at least usesHoldfast), the watch also counts its hold queue.

const (
	maxConcurrentQuestions = 4

	// maxAskedQueues bounds the queues that one poll asks about.
	maxAskedQueues = 200

	// askingTime is how long a poll goes on starting new questions. Each question has its own timeout, so that none
	// fails only because it came last.
	askingTime = 10 * time.Second

	// missingQueueInterval is the time between two questions about a missing queue on RabbitMQ, which logs an error for
	// each.
	missingQueueInterval = 2 * time.Minute
)

// answer is what is kept of the last question about a queue.
type answer struct {
	at     time.Time
	exists bool
	held   *contents.Held // the last count of its hold queue; nil before the first
}

// poll returns the watched queues with their numbers. look is the doctor's last poll. If a queue needs a question and
// its turn has not come, its numbers stay unknown.
func (w *queueWatch) poll(ctx context.Context, look console.Look, stored storedQueues) []incident.Queue {
	view := newBrokerView(look)
	if w.counter == nil {
		w.counter = &contents.Counter{Driver: w.Driver, Holds: contents.HoldsOf(w.Driver)}
	}
	// Ask again about a skipped queue once its time has come, or as soon as the management API shows that it exists.
	maps.DeleteFunc(w.skipUntil, func(name string, at time.Time) bool {
		isRunning := view.listed[name] != nil && view.listed[name].State == "running"
		return time.Now().After(at) || isRunning
	})
	watched := w.choose(ctx, view, stored)
	maps.DeleteFunc(w.answers, func(name string, _ answer) bool { return watched[name] == notWatched })
	ranked := watched.ranked()
	all := make([]incident.Queue, min(len(ranked), maxWatchedQueues))
	var toAskAbout []*incident.Queue
	for i := range all {
		name := ranked[i]
		q := &all[i]
		*q = uncountedQueue
		q.Source = incident.Source{Broker: w.Name, Queue: name}
		q.Guessed = watched[name] == mayHaveService // it may never have had a consumer
		q.MaxWait = w.settings.maxWaitOf(name)
		q.Ignored = matchesAny(w.settings.ignored, name)
		q.MayHoldDelayedTasks = view.withDelayedTasks[name]
		// The held messages that have used up their attempts. A question may replace this number.
		q.HeldFailed = w.lastFailedInHold(name, watched[name])
		view.fillInNumbers(q) // from the management API
		if w.connectionLost {
			q.Ready = incident.Unknown // ask the driver, so that the management API's number does not hide the outage
		}
		if q.Ready == incident.Unknown || watched[name] >= usesHoldfast {
			toAskAbout = append(toAskAbout, q)
		}
	}
	w.askInTurn(ctx, toAskAbout, watched, view)
	w.noteCoverage(ranked, view)
	return all
}

// askingPace is the speed of the last poll in which the broker was reachable.
type askingPace struct {
	queues int // how many queues one poll can ask about
	took   time.Duration
}

// extraWait estimates how much longer than one interval each of n queues waits for its turn. It is 0 if one poll
// reaches all of them. It assumes that a poll takes at least half of askingTime.
func (p askingPace) extraWait(n int) time.Duration {
	skippedPolls := time.Duration((n - 1) / p.queues)
	timePerPoll := queueWatchInterval + max(p.took, askingTime/2)
	return skippedPolls * timePerPoll
}

// askInTurn asks the driver about as many of the queues as the limits allow, and fills in their numbers. It begins with
// those that have waited longest for their turn, and leaves the rest unchanged.
func (w *queueWatch) askInTurn(ctx context.Context, all []*incident.Queue, watched watchList, view *brokerView) {
	slices.SortStableFunc(all, func(a, b *incident.Queue) int { return w.answers[a.Queue].at.Compare(w.answers[b.Queue].at) })
	hasNumbers := func(q *incident.Queue) bool { return q.Ready != incident.Unknown }
	withoutNumbers := slices.DeleteFunc(slices.Clone(all), hasNumbers)
	allNames := slices.Collect(maps.Keys(view.listed))
	semaphore := make(chan struct{}, maxConcurrentQuestions)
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
			w.askAboutWorkQueue(ctx, q, watched[q.Queue], view)
			if watched[q.Queue] >= usesHoldfast {
				w.askAboutHoldQueue(ctx, q, view, allNames)
			}
		})
	}
	asking.Wait()
	if !slices.ContainsFunc(all, func(q *incident.Queue) bool { return q.Trouble == incident.Unreachable }) {
		w.pace = askingPace{queues: reached, took: time.Since(began)}
	}
	for _, q := range withoutNumbers {
		q.Every = w.pace.extraWait(len(all)) // added to the interval, because these get numbers only in their turn
	}
}

// askAboutWorkQueue counts the work queue q, and records when it did so. It also decides whether a missing queue counts
// as deleted, which means that nobody expects it any more. A queue that the configuration names is always expected.
func (w *queueWatch) askAboutWorkQueue(ctx context.Context, q *incident.Queue, why watchReason, view *brokerView) {
	listed := view.listed[q.Queue]
	// A question over AMQP counts as a use, and would keep a queue with x-expires from expiring.
	if listed == nil || !expires(listed) {
		w.countWorkQueue(ctx, q)
	}
	// RabbitMQ also calls a queue missing while its node is down. So there, a queue of Holdfast's consumers counts as
	// gone only if the management API confirms that. Any other queue counts as gone unless that API lists it.
	isRabbitMQ := view.VHost != ""
	needsConfirmation := isRabbitMQ && why >= usesHoldfast
	gone := listed == nil
	if needsConfirmation {
		gone = view.lacks(q.Queue)
	}
	if q.Trouble == incident.Missing && why != isNamed && gone {
		q.Trouble = incident.Deleted
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	exists := q.Trouble != incident.Deleted && q.Trouble != incident.Missing
	w.answers[q.Queue] = answer{at: time.Now(), exists: exists, held: w.answers[q.Queue].held}
}

// countWorkQueue asks the driver for the queue's running totals if it has those, and for its depth unless the totals
// include that. If the totals fail, the queue is judged by its depth alone.
func (w *queueWatch) countWorkQueue(ctx context.Context, q *incident.Queue) {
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

var uncountedQueue = incident.Queue{Ready: incident.Unknown, Consumers: incident.Unknown, Held: incident.Unknown}

// count asks the driver for a queue's depth, unless the queue is being skipped.
func (w *queueWatch) count(ctx context.Context, queue string) incident.Queue {
	q := uncountedQueue
	if w.isSkipped(queue) {
		return q
	}
	depth, err := w.Driver.Depth(ctx, queue)
	if depth.Retained { // the name is that of a topic, which keeps consumed messages and has no backlog of its own
		err = broker.ErrMissing
	}
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.Trouble = incident.TroubleOf(err)
	const noDelay = 0
	w.scheduleNextQuestion(queue, q.Trouble, noDelay)
	return q
}

func (w *queueWatch) isSkipped(queue string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, skipped := w.skipUntil[queue]
	return skipped
}

// scheduleNextQuestion has the next polls skip a queue for delay, which may be 0. The trouble of the last question can
// change that delay.
func (w *queueWatch) scheduleNextQuestion(queue string, trouble incident.Trouble, delay time.Duration) {
	switch {
	case trouble == incident.Unreachable: // ask again in the next poll
		return
	case trouble == incident.Missing && w.Look().VHost != "": // on RabbitMQ
		delay = max(delay, missingQueueInterval)
	case trouble == incident.Uncounted: // the broker cannot count it; this delay is 0 unless questions cost money
		delay = w.holdInterval
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.skipUntil[queue] = time.Now().Add(delay)
}

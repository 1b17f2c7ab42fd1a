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
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	queueWatchTimeout = 15 * time.Second
	queueWatchCalls   = 4 // at a time

	// missingQueuePause spares RabbitMQ's log, which gets an error for each question about a missing queue.
	missingQueuePause = 2 * time.Minute
)

// queueWatch asks one broker about its source queues, for the list of incidents.
type queueWatch struct {
	console.Broker
	pause time.Duration // between two questions about one queue

	refused refused.Finder

	mu     sync.Mutex
	nextAt map[string]time.Time // by queue
}

// watchQueues has the server look at the queues of all brokers, whether or not a page is open.
func (s *Site) watchQueues() {
	var watches []*queueWatch
	for _, b := range s.brokers {
		shown, _ := s.Service.Opened(b.Name) // the server has opened each
		shown.Look = b.look
		w := &queueWatch{Broker: shown, nextAt: map[string]time.Time{}}
		if b.guard.newCatalog().CostlyList {
			w.pause = minCostlyScanInterval
		}
		watches = append(watches, w)
	}
	s.Server.WatchQueues(func(ctx context.Context, troubled []incident.Source) incident.Survey {
		ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout)
		defer cancel()
		found := make([][]incident.Queue, len(watches))
		var listings []incident.Listing
		var asking sync.WaitGroup
		for i, w := range watches {
			look := w.Look()
			listings = append(listings, incident.ListingOf(w.Name, look.Untaken, look.Unlisted))
			asking.Go(func() { found[i] = w.poll(ctx, look, troubled) })
		}
		asking.Wait()
		return incident.Survey{Queues: slices.Concat(found...), Listings: listings}
	})
}

func (w *queueWatch) poll(ctx context.Context, look console.Look, troubled []incident.Source) []incident.Queue {
	maps.DeleteFunc(w.nextAt, func(_ string, at time.Time) bool { return time.Now().After(at) })
	hasHold := map[string]bool{}
	for _, in := range troubled {
		if in.Broker == w.Name {
			hasHold[in.Queue] = false
		}
	}
	for _, name := range slices.Concat(w.Queues, look.Sources) {
		hasHold[name] = true
	}
	listed := listedQueues(look)
	names := slices.Collect(maps.Keys(listed))
	all := make([]incident.Queue, len(hasHold))
	semaphore := make(chan struct{}, queueWatchCalls)
	var asking sync.WaitGroup
	for i, name := range slices.Collect(maps.Keys(hasHold)) { // in any order, so that a timeout does not always miss the same
		semaphore <- struct{}{}
		asking.Go(func() {
			all[i] = w.pollQueue(ctx, name, hasHold[name], listed, look.Err == nil)
			if len(listed) == 0 || listed[w.Driver.HoldPlace(name)] != nil { // otherwise another library consumes it
				w.addRefused(ctx, &all[i], names)
			}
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

func (w *queueWatch) pollQueue(ctx context.Context, name string, hasHold bool, listed map[string]*management.Queue, listIsCurrent bool) incident.Queue {
	q := incident.Queue{Source: incident.Source{Broker: w.Name, Queue: name}, Ready: incident.Unknown, Consumers: incident.Unknown, Held: incident.Unknown}
	unlisted := func(queue string) bool { return listIsCurrent && len(listed) > 0 && listed[queue] == nil }
	switch known := listed[name]; {
	case known == nil || !expires(known):
		q.Ready, q.Consumers = w.count(ctx, name, unlisted(name))
	case listIsCurrent && known.State == "running": // a question over AMQP would keep the queue from expiring
		q.Ready = known.Ready
		q.Consumers = known.Consumers
	}
	if !hasHold {
		return q
	}
	hold := w.Driver.HoldPlace(name)
	q.Held, _ = w.count(ctx, hold, unlisted(hold))
	if known := listed[hold]; known != nil && q.Held != incident.Unknown {
		q.Held += min(known.Unacked, max(q.Consumers, 0)) // a consumer takes the first held message for a moment, to see if it is due
	}
	return q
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

// count takes a missing queue for a deleted one only if it is also unlisted. Otherwise its node may be down.
func (w *queueWatch) count(ctx context.Context, queue string, unlisted bool) (messages, consumers int64) {
	w.mu.Lock()
	_, paused := w.nextAt[queue]
	w.mu.Unlock()
	if paused || ctx.Err() != nil {
		return incident.Unknown, incident.Unknown
	}
	depth, err := w.Driver.Depth(ctx, queue)
	pause := w.pause
	if errors.Is(err, broker.ErrMissing) {
		pause = max(pause, missingQueuePause)
		if unlisted {
			err = nil
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextAt[queue] = time.Now().Add(pause)
	return incident.Numbers(depth, err)
}

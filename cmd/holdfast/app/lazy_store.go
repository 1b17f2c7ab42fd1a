package app

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// LazyStore supplies metrics from a database that may be down at the start. It opens the database on first use, and
// keeps it open. Its methods may be called concurrently.
type LazyStore struct {
	// Open opens the database. After an error, the next use calls it again.
	Open func(context.Context) (Store, error)

	mu     sync.Mutex
	opened Store

	// hasOnlyFailureStore is true if the database had a failure store and no outbox when it last answered. The outbox's
	// metrics are then left out, instead of being reported as down.
	hasOnlyFailureStore atomic.Bool
}

func (l *LazyStore) get(ctx context.Context) (Store, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opened != nil {
		return l.opened, nil
	}
	s, err := l.Open(ctx)
	if err != nil {
		return nil, err
	}
	l.opened = s
	return s, nil
}

// Status counts the rows of the outbox.
func (l *LazyStore) Status(ctx context.Context) (store.Status, error) {
	s, err := l.get(ctx)
	if err != nil {
		return store.Status{}, err
	}
	status, err := s.Status(ctx)
	if err == nil || errors.Is(err, store.ErrSchema) { // the database has answered
		lacksOutbox := err != nil && errors.Is(s.Check(ctx), schema.ErrAbsent)
		hasOnlyFailureStore := lacksOutbox && failures.New(s).Check(ctx) == nil
		l.hasOnlyFailureStore.Store(hasOnlyFailureStore)
	}
	if l.hasOnlyFailureStore.Load() {
		return status, telemetry.ErrNoOutbox
	}
	return status, err
}

// Failures returns the metrics of the failure store: their number by state, queue and owner, and how long messages wait
// in each queue that serve watches.
func (l *LazyStore) Failures(ctx context.Context) (telemetry.StoreSnapshot, error) {
	s, err := l.get(ctx)
	if err != nil {
		return telemetry.StoreSnapshot{}, err
	}
	status, err := failures.New(s).Status(ctx)
	if err != nil {
		return telemetry.StoreSnapshot{}, err
	}
	metrics := storeMetrics(&status)
	owners, err := failures.New(s).Groups.Owners(ctx)
	if err != nil {
		return metrics, err
	}
	for key, waiting := range owners {
		metrics.Owners = append(metrics.Owners, telemetry.OwnerSnapshot{Broker: key.Broker, Queue: key.Queue, Owner: key.Owner, Waiting: waiting})
	}
	// With an empty survey of the brokers, the overview rests on what the store has recorded.
	overview, err := failures.New(s).SourceQueues().Overview(ctx, incident.Survey{})
	for _, q := range overview.Queues {
		if q.Watched {
			metrics.Waits = append(metrics.Waits, telemetry.WaitSnapshot{Broker: q.Broker, Queue: q.Queue, Wait: q.Wait(), MaxWait: q.MaxWait()})
		}
	}
	return metrics, err
}

// storeMetrics converts the store's status. Books are its counters, and Unread counts the messages that are stored, but
// not yet grouped.
func storeMetrics(status *failures.Status) telemetry.StoreSnapshot {
	metrics := telemetry.StoreSnapshot{States: map[string]int64{}, Unread: status.Books.Unread, Expiring: status.Expiring}
	for _, state := range failures.States() {
		metrics.States[string(state)] = status.Books.States[state]
	}
	for i := range status.Plans {
		if status.Plans[i].Stage == failures.Stopped { // a plan is a replay or discard of stored messages
			metrics.StoppedPlans++
		}
	}
	// A place is a failure queue from which the store takes messages. Each gets an entry, even if none of them waits.
	index := map[[2]string]int{} // into metrics.Queues, by broker and queue
	for i, p := range status.Places {
		index[[2]string{p.Broker, p.Queue}] = i
		metrics.Queues = append(metrics.Queues, telemetry.StoredSnapshot{Broker: p.Broker, Queue: p.Queue})
	}
	for _, b := range status.Backlogs {
		// Each backlog lies in a place, and status.Places lists them all.
		q := &metrics.Queues[index[[2]string{b.Broker, b.Place}]]
		q.Waiting += b.Waiting
		if !b.Oldest.IsZero() {
			q.Oldest = max(q.Oldest, status.At.Sub(b.Oldest))
		}
	}
	return metrics
}

// Inboxes counts each consumer's records in the inbox, the table by which it recognises duplicates.
func (l *LazyStore) Inboxes(ctx context.Context) ([]store.InboxStatus, error) {
	s, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	return s.Inboxes(ctx)
}

// AsideReasons counts, by reason, the messages that consumers have set aside in the database until they can be applied.
func (l *LazyStore) AsideReasons(ctx context.Context) ([]store.AsideGroup, error) {
	s, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	return s.AsideReasons(ctx)
}

// Close closes the database, if it was opened.
func (l *LazyStore) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opened != nil {
		l.opened.Close()
	}
}

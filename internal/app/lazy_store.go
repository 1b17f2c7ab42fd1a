package app

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// LazyStore supplies metrics from a database that may be down at the start. It opens the database on first use, and
// keeps it open. Its methods may be called concurrently.
type LazyStore struct {
	// Open opens it.
	Open func(context.Context) (Store, error)

	mu     sync.Mutex
	opened Store

	// onlyFailures is true if the database had a failure store and no outbox at its last answer.
	onlyFailures atomic.Bool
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
	if err == nil || errors.Is(err, store.ErrSchema) {
		l.onlyFailures.Store(err != nil && errors.Is(s.Check(ctx), schema.ErrAbsent) && failures.New(s).Check(ctx) == nil)
	}
	if l.onlyFailures.Load() {
		return status, telemetry.ErrNoOutbox
	}
	return status, err
}

// Failures counts the messages of the failure store.
func (l *LazyStore) Failures(ctx context.Context) (telemetry.StoreLook, error) {
	s, err := l.get(ctx)
	if err != nil {
		return telemetry.StoreLook{}, err
	}
	status, err := failures.New(s).Status(ctx)
	if err != nil {
		return telemetry.StoreLook{}, err
	}
	metrics := storeMetrics(&status)
	owners, err := failures.New(s).Groups.Owners(ctx)
	if err != nil {
		return metrics, err
	}
	for o, n := range owners {
		metrics.Owners = append(metrics.Owners, telemetry.OwnerLook{Broker: o.Broker, Queue: o.Queue, Owner: o.Owner, Waiting: n})
	}
	overview, err := failures.New(s).SourceQueues().Overview(ctx, incident.Survey{})
	for _, q := range overview.Queues {
		if q.Watched {
			metrics.Waits = append(metrics.Waits, telemetry.WaitLook{Broker: q.Broker, Queue: q.Queue, Wait: q.Wait(), MaxWait: q.MaxWait()})
		}
	}
	return metrics, err
}

func storeMetrics(s *failures.Status) telemetry.StoreLook {
	metrics := telemetry.StoreLook{States: map[string]int64{}, Unread: s.Books.Unread, Expiring: s.Expiring}
	for _, state := range failures.States() {
		metrics.States[string(state)] = s.Books.States[state]
	}
	for i := range s.Plans {
		if s.Plans[i].Stage == failures.Stopped {
			metrics.StoppedPlans++
		}
	}
	index := map[[2]string]int{}
	for i, p := range s.Places {
		index[[2]string{p.Broker, p.Queue}] = i
		metrics.Queues = append(metrics.Queues, telemetry.StoredLook{Broker: p.Broker, Queue: p.Queue})
	}
	for _, b := range s.Backlogs {
		q := &metrics.Queues[index[[2]string{b.Broker, b.Place}]]
		q.Waiting += b.Waiting
		if !b.Oldest.IsZero() {
			q.Oldest = max(q.Oldest, s.At.Sub(b.Oldest))
		}
	}
	return metrics
}

// Inboxes counts the records of each consumer.
func (l *LazyStore) Inboxes(ctx context.Context) ([]store.InboxStatus, error) {
	s, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	return s.Inboxes(ctx)
}

// AsideReasons counts what is set aside.
func (l *LazyStore) AsideReasons(ctx context.Context) ([]store.AsideGroup, error) {
	s, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	return s.AsideReasons(ctx)
}

// Close closes it, if it was opened.
func (l *LazyStore) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opened != nil {
		l.opened.Close()
	}
}

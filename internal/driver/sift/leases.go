package sift

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

const (
	maxLeaseCalls = 32 // in flight at once

	// releaseStall ends a release in which no call has succeeded for that long.
	releaseStall = 5 * time.Second
)

// Received is a leased message, which its driver knows as M.
type Received[M any] struct {
	Message     M
	ID, Receipt string
	Size        int
	Sent        time.Time // by the broker's clock
	Sequence    string    // a decimal number that orders messages with the same Sent
	LeasedAt    time.Time
}

// LeaseQueue is a queue that shows a message only by leasing it. Each method makes one bounded call, from any goroutine.
// Extend and Delete return a result for each receipt. Those of class [broker.ErrUnreachable] are tried again.
type LeaseQueue[M any] interface {
	Receive(ctx context.Context, most int, wait time.Duration) ([]Received[M], error)
	Extend(ctx context.Context, receipts []string, d time.Duration) []error // 0 releases
	Delete(ctx context.Context, receipts []string) []error
}

// Leases renews the leases of received messages until they are removed or released. With a Read method it is a [Queue].
type Leases[M any] struct {
	queue    LeaseQueue[M]
	length   time.Duration
	maxBatch int
	stop     context.CancelFunc
	renewer  sync.WaitGroup

	mu       sync.Mutex
	byID     map[string]messageLease
	received int
}

type messageLease struct {
	id, receipt string
	order       int
	expiresAt   time.Time
}

// NewLeases is for a queue whose calls take up to maxBatch messages. The caller must call Close.
func NewLeases[M any](q LeaseQueue[M], length time.Duration, maxBatch int) *Leases[M] {
	ctx, stop := context.WithCancel(context.Background())
	l := &Leases[M]{queue: q, length: length, maxBatch: maxBatch, stop: stop, byID: map[string]messageLease{}}
	l.renewer.Go(func() {
		for wait.Sleep(ctx, length/6); ctx.Err() == nil; wait.Sleep(ctx, length/6) {
			l.renew(ctx)
		}
	})
	return l
}

// Fetch receives once, and returns the messages that it does not have yet, oldest first.
func (l *Leases[M]) Fetch(ctx context.Context, room broker.Batch, _ bool) ([]Received[M], error) {
	list, err := l.queue.Receive(ctx, min(room.Messages, l.maxBatch), room.Wait)
	return sortByAge(l.track(list)), err
}

// track returns the new messages. Of the others it keeps the receipt: with an older one, a deletion may have no effect.
func (l *Leases[M]) track(list []Received[M]) []Received[M] {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(list, func(m Received[M]) bool {
		_, known := l.byID[m.ID]
		l.received++
		l.byID[m.ID] = messageLease{m.ID, m.Receipt, l.received, m.LeasedAt.Add(lease.SafeDuration(l.length))}
		return known
	})
}

func sortByAge[M any](list []Received[M]) []Received[M] {
	slices.SortStableFunc(list, func(a, b Received[M]) int {
		return cmp.Or(a.Sent.Compare(b.Sent), len(a.Sequence)-len(b.Sequence), cmp.Compare(a.Sequence, b.Sequence))
	})
	return list
}

func (l *Leases[M]) of(id string) messageLease {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byID[id]
}

// endingWithin leaves out the leases that have ended, since somebody else may have those messages.
func (l *Leases[M]) endingWithin(d time.Duration) (list []messageLease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.byID {
		if left := time.Until(m.expiresAt); left > 0 && left <= d {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b messageLease) int { return a.order - b.order })
	return list
}

func (l *Leases[M]) renew(ctx context.Context) {
	l.inBatches(ctx, l.endingWithin(l.length*2/3), func(batch []messageLease, receipts []string) []error {
		until := time.Now().Add(lease.SafeDuration(l.length))
		errs := l.queue.Extend(context.WithoutCancel(ctx), receipts, l.length) // a cancelled one could overtake the release
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, m := range batch {
			if errs[i] == nil && l.byID[m.id] == m && time.Now().Before(m.expiresAt) {
				m.expiresAt = until
				l.byID[m.id] = m
			}
		}
		return errs
	})
}

// Remove deletes messages. One that the broker refuses alone is no error: it comes again.
func (l *Leases[M]) Remove(ctx context.Context, list []Received[M]) (err error) {
	leases := make([]messageLease, len(list))
	for i, m := range list {
		leases[i] = l.of(m.ID)
	}
	for _, failed := range l.remove(ctx, leases) {
		if !errors.Is(failed, broker.ErrRefused) {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

func (l *Leases[M]) remove(ctx context.Context, list []messageLease) []error {
	errs := l.inBatches(ctx, list, func(_ []messageLease, receipts []string) []error { return l.queue.Delete(ctx, receipts) })
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, m := range list {
		if (errs[i] == nil || broker.OfOne(errs[i])) && l.byID[m.id].receipt == m.receipt {
			delete(l.byID, m.id)
		}
	}
	return errs
}

// Close releases all that are left, however many. If the broker does not answer, their leases end by themselves.
func (l *Leases[M]) Close([]Received[M]) {
	l.stop()
	l.renewer.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stalled := time.AfterFunc(releaseStall, cancel)
	defer stalled.Stop()
	l.inBatches(ctx, l.endingWithin(l.length), func(_ []messageLease, receipts []string) []error {
		errs := l.queue.Extend(ctx, receipts, 0)
		if slices.Contains(errs, nil) {
			stalled.Reset(releaseStall)
		}
		return errs
	})
}

type batchCall func(batch []messageLease, receipts []string) []error

func (l *Leases[M]) inBatches(ctx context.Context, list []messageLease, call batchCall) []error {
	errs, slots := make([]error, len(list)), make(chan struct{}, maxLeaseCalls)
	var all sync.WaitGroup
	for from := 0; from < len(list); from += l.maxBatch {
		slots <- struct{}{}
		all.Go(func() {
			copy(errs[from:], callWithRetry(ctx, list[from:min(from+l.maxBatch, len(list))], call, 0))
			<-slots
		})
	}
	all.Wait()
	return errs
}

// callWithRetry repeats the entries that fail temporarily, while their leases last.
func callWithRetry(ctx context.Context, batch []messageLease, call batchCall, try int) []error {
	if ctx.Err() != nil {
		return slices.Repeat([]error{ctx.Err()}, len(batch))
	}
	receipts := make([]string, len(batch))
	for i, m := range batch {
		receipts[i] = m.receipt
	}
	errs := call(batch, receipts)
	pause := wait.Backoff(try, minPollInterval, 2*time.Second)
	var again []messageLease
	var indexes []int
	for i, m := range batch {
		if errors.Is(errs[i], broker.ErrUnreachable) && time.Until(m.expiresAt) > pause {
			again = append(again, m)
			indexes = append(indexes, i)
		}
	}
	if len(again) > 0 {
		wait.Sleep(ctx, pause)
		for i, err := range callWithRetry(ctx, again, call, try+1) {
			errs[indexes[i]] = err
		}
	}
	return errs
}

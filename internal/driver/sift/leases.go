package sift

// On SQS and Pub/Sub, reading a message leases it, and it reappears when the lease ends. A command that reads a whole
// queue must therefore keep renewing the leases of all messages that it has seen. A receipt is the broker's handle for
// one lease.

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

	// releaseStall ends the release in Close once no call has succeeded for that long.
	releaseStall = 5 * time.Second
)

// Received is a leased message. M is the driver's type for it.
type Received[M any] struct {
	Message     M
	ID, Receipt string
	Size        int
	Sent        time.Time // by the broker's clock
	Sequence    string    // a decimal number that orders messages with the same Sent
	LeasedAt    time.Time // by the local clock

	// FirstSent is zero unless the message is a copy that has replaced an old one, so that it does not expire. It is then
	// the Sent of the first, whose place among the other messages the copy takes.
	FirstSent time.Time
}

// arrival returns when the message first came into its queue.
func (m Received[M]) arrival() time.Time { return cmp.Or(m.FirstSent, m.Sent) }

// LeaseQueue is a queue that shows a message only by leasing it. Each method makes one request with a timeout, from any
// goroutine. Extend and Delete return a result for each receipt. Receipts whose error is a [broker.ErrUnreachable] are
// tried again.
type LeaseQueue[M any] interface {
	Receive(ctx context.Context, most int, wait time.Duration) ([]Received[M], error)
	Extend(ctx context.Context, receipts []string, d time.Duration) []error // the lease then ends d from now; 0 releases
	Delete(ctx context.Context, receipts []string) []error
}

// Leases renews the leases of received messages until they are removed or released. A type that embeds it needs only a
// Read method to be a [Queue].
type Leases[M any] struct {
	queue    LeaseQueue[M]
	length   time.Duration
	maxBatch int
	stop     context.CancelFunc
	renewer  sync.WaitGroup

	mu       sync.Mutex
	byID     map[string]messageLease
	received int // counts the deliveries, for messageLease.order
}

type messageLease struct {
	id, receipt string
	order       int       // of its latest delivery, among all
	expiresAt   time.Time // a little before the broker's deadline, to allow for latency
}

// NewLeases starts renewing leases of the given length, in requests of up to maxBatch messages. The caller must call
// Close.
func NewLeases[M any](q LeaseQueue[M], length time.Duration, maxBatch int) *Leases[M] {
	ctx, stop := context.WithCancel(context.Background())
	l := &Leases[M]{queue: q, length: length, maxBatch: maxBatch, stop: stop, byID: map[string]messageLease{}}
	interval := length / 6 // so a renewal that fails is repeated several times before its lease ends
	l.renewer.Go(func() {
		for wait.Sleep(ctx, interval) {
			l.renew(ctx)
		}
	})
	return l
}

// Fetch implements [Queue]. It receives once, within the limits in room, and returns the messages that were not leased
// already, oldest first.
func (l *Leases[M]) Fetch(ctx context.Context, room broker.Batch, _ bool) ([]Received[M], error) {
	list, err := l.queue.Receive(ctx, min(room.Messages, l.maxBatch), room.Wait)
	return sortByAge(l.track(list)), err
}

// track records the leases of received messages, and returns the messages that are new, in list's memory. For a
// redelivered message it keeps the new receipt, because a deletion with an older one may have no effect.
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
		// Of two decimal numbers, the shorter is the smaller.
		return cmp.Or(a.arrival().Compare(b.arrival()), len(a.Sequence)-len(b.Sequence), cmp.Compare(a.Sequence, b.Sequence))
	})
	return list
}

// of returns the current lease of a message, or zero.
func (l *Leases[M]) of(id string) messageLease {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byID[id]
}

// endingWithin returns the leases that end within d, in the order of their arrival. With l.length, that is all of them.
// It leaves out those that have ended, since somebody else may have their messages.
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

// renew extends the leases that have used up a third of their length.
func (l *Leases[M]) renew(ctx context.Context) {
	l.inBatches(ctx, l.endingWithin(l.length*2/3), func(batch []messageLease, receipts []string) []error {
		until := time.Now().Add(lease.SafeDuration(l.length)) // counted from before the request
		// Close waits for this request. If it were cancelled, it could reach the broker later, and undo the release.
		errs := l.queue.Extend(context.WithoutCancel(ctx), receipts, l.length)
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, m := range batch {
			unchanged := l.byID[m.id] == m // it was neither removed nor delivered again meanwhile
			// If the lease has ended before the answer came, somebody else may have had the message, so it stays ended.
			if errs[i] == nil && unchanged && time.Now().Before(m.expiresAt) {
				m.expiresAt = until
				l.byID[m.id] = m
			}
		}
		return errs
	})
}

// Remove deletes messages. If the broker refuses a single message, that is no error: the message comes again.
func (l *Leases[M]) Remove(ctx context.Context, list []Received[M]) (err error) {
	leases := make([]messageLease, len(list))
	for i, m := range list {
		leases[i] = l.of(m.ID)
	}
	for _, failed := range l.remove(ctx, leases) {
		if !errors.Is(failed, broker.ErrRefused) {
			err = cmp.Or(err, failed) // the first error
		}
	}
	return err
}

// remove deletes messages, and returns a result for each. It stops renewing those that are deleted or refused, unless
// they have been delivered again meanwhile.
func (l *Leases[M]) remove(ctx context.Context, list []messageLease) []error {
	errs := l.inBatches(ctx, list, func(_ []messageLease, receipts []string) []error { return l.queue.Delete(ctx, receipts) })
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, m := range list {
		// ConcernsOneMessage is true for an error that concerns only this message.
		deletedOrRefused := errs[i] == nil || broker.ConcernsOneMessage(errs[i])
		if deletedOrRefused && l.byID[m.id].receipt == m.receipt {
			delete(l.byID, m.id)
		}
	}
	return errs
}

// Close implements [Queue]. It releases all messages that are still leased, so it needs no list of them. If the broker
// does not answer, their leases end by themselves.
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

// batchCall makes one request. receipts are those of batch, and the result has an error or nil for each.
type batchCall func(batch []messageLease, receipts []string) []error

// inBatches splits list into batches, makes the calls in parallel, and returns a result for each lease.
func (l *Leases[M]) inBatches(ctx context.Context, list []messageLease, call batchCall) []error {
	errs := make([]error, len(list))
	slots := make(chan struct{}, maxLeaseCalls)
	var all sync.WaitGroup
	for from := 0; from < len(list); from += l.maxBatch {
		slots <- struct{}{}
		all.Go(func() {
			batch := list[from:min(from+l.maxBatch, len(list))]
			results := callWithRetry(ctx, batch, call, 0)
			copy(errs[from:], results)
			<-slots
		})
	}
	all.Wait()
	return errs
}

// callWithRetry repeats the entries that fail temporarily, while their leases last. try counts from 0.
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
	var indexes []int // where each of again is in batch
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

package renewal

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	day       = 24 * time.Hour
	retention = 14 * day
)

type message struct {
	id          string
	sent, until time.Time
}

// expiringQueue has one message at first, and deletes a message when its retention ends.
type expiringQueue struct {
	mu                       sync.Mutex
	messages                 map[string]*message
	mark                     string
	copies, passes, requests int
	sendErr                  error
}

func newExpiringQueue() *expiringQueue {
	return &expiringQueue{messages: map[string]*message{"0": {id: "0", sent: time.Now()}}}
}

// request locks q until the result is called.
func (q *expiringQueue) request() (unlock func()) {
	q.mu.Lock()
	q.requests++
	for id, m := range q.messages {
		if time.Since(m.sent) >= retention {
			delete(q.messages, id)
		}
	}
	return q.mu.Unlock
}

func (q *expiringQueue) Inspect(context.Context) (State, error) {
	defer q.request()()
	return State{Retention: retention, Mark: q.mark}, nil
}

func (q *expiringQueue) SetMark(_ context.Context, mark string) error {
	defer q.request()()
	if q.mark = mark; !IsRunning(mark) {
		q.passes++
	}
	return nil
}

func (q *expiringQueue) Open(context.Context) (Source[message], sift.ScanConfig, error) {
	return q, sift.ScanConfig{Lease: time.Minute, Wait: time.Second, MaxBatch: 10, Parallel: 1, Window: 10, Now: time.Now}, nil
}

func (q *expiringQueue) Receive(context.Context, int, time.Duration) (list []sift.Received[message], err error) {
	defer q.request()()
	for _, m := range q.messages {
		if !m.until.After(time.Now()) {
			m.until = time.Now().Add(time.Minute)
			list = append(list, sift.Received[message]{Message: *m, ID: m.id, Receipt: m.id, Sent: m.sent, LeasedAt: time.Now()})
		}
	}
	return list, nil
}

func (q *expiringQueue) Extend(_ context.Context, ids []string, d time.Duration) []error {
	defer q.request()()
	for _, id := range ids {
		if m := q.messages[id]; m != nil {
			m.until = time.Now().Add(d)
		}
	}
	return make([]error, len(ids))
}

func (q *expiringQueue) Delete(_ context.Context, ids []string) []error {
	defer q.request()()
	for _, id := range ids {
		delete(q.messages, id)
	}
	return make([]error, len(ids))
}

func (q *expiringQueue) Send(_ context.Context, batch []sift.Selected[message]) (errs []error) {
	defer q.request()()
	for range batch {
		if errs = append(errs, q.sendErr); q.sendErr == nil {
			q.copies++
			id := fmt.Sprint(q.copies)
			q.messages[id] = &message{id: id, sent: time.Now()}
		}
	}
	return errs
}

func (*expiringQueue) Read(context.Context, message) (*broker.Stored, error) {
	return &broker.Stored{Message: &broker.Message{}}, nil
}

func (*expiringQueue) Exhausted(context.Context, sift.Quiet) (over bool, incomplete string, err error) {
	return true, "", nil
}

func (*expiringQueue) InOrder(sift.Selected[message]) bool { return false }
func (*expiringQueue) SentAt(m message) time.Time          { return m.sent }

// runFor runs replicas that start together, and returns how often they have warned.
func (q *expiringQueue) runFor(t *testing.T, d time.Duration, replicas int) (warnings int) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var all sync.WaitGroup
	for range replicas {
		all.Go(func() {
			Run(ctx, q, Config{IsSecret: func(*broker.Message) bool { return false }, Warn: func(string) {
				q.mu.Lock()
				defer q.mu.Unlock()
				warnings++
			}})
		})
	}
	all.Wait()
	return warnings
}

func TestReplicasKeepAMessageWithOnePassADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const days, replicas = 60, 5
		q := newExpiringQueue()
		warnings := q.runFor(t, days*day, replicas)
		if len(q.messages) != 1 || warnings > 0 || q.copies > days/7 || q.passes > days+1 || q.requests > days*(26*replicas+10) {
			t.Errorf("%d messages and %d warnings, after %d copies, %d passes and %d requests", len(q.messages), warnings, q.copies, q.passes, q.requests)
		}
	})
}

func TestAConsumerThatRunsBrieflyKeepsAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newExpiringQueue()
		for range 10 {
			time.Sleep(5 * day)
			q.runFor(t, 10*time.Second, 1)
		}
		if len(q.messages) != 1 {
			t.Errorf("%d messages are left", len(q.messages))
		}
	})
}

func TestAFailedRenewalIsRepeatedAndWarnsOnceADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newExpiringQueue()
		time.Sleep(8 * day)
		q.sendErr = errors.New("not now")
		if warnings := q.runFor(t, 3*day, 1); warnings != 3 || q.passes < 24 || q.messages["0"] == nil {
			t.Errorf("%d warnings in %d passes leave %v", warnings, q.passes, q.messages)
		}
	})
}

func TestNoMarkStopsTheRenewalForLong(t *testing.T) {
	for _, mark := range []string{"busy-99999999999-x", "idle-99999999999", "what", "crashed"} {
		synctest.Test(t, func(t *testing.T) {
			q := newExpiringQueue()
			time.Sleep(8 * day)
			if q.mark = mark; mark == "crashed" {
				q.mark = busyMark()
			}
			if q.runFor(t, 2*time.Hour, 1); q.copies != 1 {
				t.Errorf("after %q, there are %d copies", mark, q.copies)
			}
		})
	}
}

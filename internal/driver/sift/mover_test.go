package sift

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// distantQueue answers after a second of simulated time.
type distantQueue struct {
	copyErrors map[int]error
	removeErr  error
	body       []byte

	mu                       sync.Mutex
	sent, confirmed, removed []int
	mostInBoth               int
}

type distantMessage struct {
	*distantQueue
	number int
}

func (m distantMessage) Begin(context.Context, broker.Action) (func() error, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sent = append(m.sent, m.number)
	m.mostInBoth = max(m.mostInBoth, len(m.sent)-len(m.removed))
	answerAt := time.Now().Add(time.Second)
	return func() error {
		time.Sleep(time.Until(answerAt))
		if m.copyErrors[m.number] == nil {
			m.confirmed = append(m.confirmed, m.number)
		}
		return m.copyErrors[m.number]
	}, nil
}

func (q *distantQueue) replay(t *testing.T, n int, o broker.SiftOptions) (sum broker.Sifted, roundTrips int, err error) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := &Run{Options: o, Pick: func(context.Context, *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: broker.VerbCopy}, nil
		}}
		mover := NewMover(t.Context(), r, r.MaxCopied(), func(_ context.Context, list []distantMessage) []error {
			<-time.After(time.Second)
			q.mu.Lock()
			defer q.mu.Unlock()
			for _, m := range list {
				if !slices.Contains(q.confirmed, m.number) {
					t.Errorf("message %d was removed without a confirmed copy", m.number)
				}
				q.removed = append(q.removed, m.number)
			}
			return slices.Repeat([]error{q.removeErr}, len(list))
		})
		for i := range n {
			if mover.Visit(t.Context(), &broker.Stored{Message: &broker.Message{Body: q.body}}, distantMessage{q, i}) {
				break
			}
		}
		err = mover.Finish(nil)
		sum = r.Sum
		roundTrips = int(time.Since(began) / time.Second)
	})
	return sum, roundTrips, err
}

func TestMoverKeepsItsBound(t *testing.T) {
	t.Parallel()
	const n = 1000
	for _, c := range []struct {
		paced      bool
		size, most int
	}{{most: 64}, {paced: true, most: 2}, {size: 1 << 20, most: 8}, {size: 9 << 20, most: 1}} {
		q := &distantQueue{body: make([]byte, cmp.Or(c.size, 10))}
		sum, trips, err := q.replay(t, n, broker.SiftOptions{Paced: c.paced})
		if err != nil || sum.Copied != n || q.mostInBoth != c.most || trips > 2*n/c.most+4 || !slices.IsSorted(q.removed) {
			t.Errorf("%+v: %+v, %v, after %d round trips with up to %d in both queues", c, sum, err, trips, q.mostInBoth)
		}
	}
}

func TestMoverFinishesItsWindowAfterAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	q := &distantQueue{copyErrors: map[int]error{5: broker.ErrUnrouted, 10: broker.ErrUnknown}}
	sum, _, err := q.replay(t, 1000, broker.SiftOptions{})
	want := broker.Sifted{Seen: len(q.sent), Copied: len(q.sent) - 2, Failed: 1, Kept: 1}
	if !errors.Is(err, broker.ErrUnknown) || sum != want || len(q.sent) > 10+DefaultMaxCopied {
		t.Errorf("%+v, %v, after %d copies", sum, err, len(q.sent))
	}
}

// To go on without the right to remove would leave every message in both queues.
func TestOnlyAForbiddenCopyIsSkipped(t *testing.T) {
	t.Parallel()
	var told error
	o := broker.SiftOptions{Failed: func(_ *broker.Stored, err error) { told = err }}
	q := &distantQueue{copyErrors: map[int]error{0: broker.ErrPermission}}
	if sum, _, err := q.replay(t, 10, o); sum.Copied != 9 || !errors.Is(told, broker.ErrPermission) {
		t.Errorf("a forbidden copy: ended with %v, told %v", err, told)
	}
	q = &distantQueue{removeErr: broker.ErrPermission}
	if _, _, err := q.replay(t, 10, o); !errors.Is(err, broker.ErrPermission) || len(q.sent) != 1 {
		t.Errorf("a forbidden removal: %v, after %d copies", err, len(q.sent))
	}
}

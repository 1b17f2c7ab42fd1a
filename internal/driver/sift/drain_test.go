package sift

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// fakeQueue hands out all its messages at once, and never waits.
type fakeQueue struct {
	waiting, removed, left []string
	asked                  int
}

func (p *fakeQueue) Fetch(context.Context, broker.Batch, bool) (list []string, _ error) {
	p.asked++
	list, p.waiting = p.waiting, nil
	return list, nil
}

func (*fakeQueue) Read(_ context.Context, m string) (*broker.Stored, error) {
	return &broker.Stored{Ref: m, Message: &broker.Message{Body: []byte(m)}}, nil
}

func (p *fakeQueue) Remove(_ context.Context, list []string) error {
	p.removed = append(p.removed, list...)
	return nil
}

func (p *fakeQueue) Close(left []string) { p.left = left }

func TestDrain_removes_only_what_was_kept_and_shows_a_ref_once(t *testing.T) {
	p, down := &fakeQueue{waiting: []string{"a", "a", "b", "c", "d", "e"}}, errors.New("down")
	err := Drain(t.Context(), p, broker.Batch{Messages: 9, Bytes: 2}, func(_ context.Context, batch []*broker.Stored) error {
		if batch[1].Ref != "b" {
			return down
		}
		return nil
	})
	if got := fmt.Sprint(p.removed, p.left); got != "[a a b] [c d e]" || !errors.Is(err, down) {
		t.Errorf("removed and left: %s, %v", got, err)
	}
}

func TestDrain_rests_if_the_broker_does_not_wait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p := &fakeQueue{}
		if err := Drain(ctx, p, broker.Batch{}, nil); !errors.Is(err, context.DeadlineExceeded) || p.asked > 11 {
			t.Errorf("%d requests, %v", p.asked, err)
		}
	})
}

// fakeCopyBuilder delivers a copy when the test gives it an outcome. Its mark is its key.
type fakeCopyBuilder struct {
	CopyBuilder
	begun chan chan error
}

func (c fakeCopyBuilder) Return(_ context.Context, _ *broker.Stored, key string) (PreparedCopy, error) {
	return PreparedCopy{Key: key, Publish: func() error {
		outcome := make(chan error)
		c.begun <- outcome
		return <-outcome
	}}, nil
}

func TestCopyPublisher_lets_no_copy_overtake_one_of_its_key(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, got := fakeCopyBuilder{begun: make(chan chan error, 3)}, make([]error, 3)
		c := NewCopyPublisher(t.Context(), p, 3)
		for i := range got {
			c.Return(nil, "key", func(err error) { got[i] = err })
		}
		for _, outcome := range []error{broker.ErrPermission, broker.ErrUnknown} {
			if synctest.Wait(); len(p.begun) != 1 {
				t.Fatalf("%d are in flight", len(p.begun))
			}
			<-p.begun <- outcome
		}
		synctest.Wait()
		c.Close()
		for i, want := range []error{broker.ErrRefused, broker.ErrUnknown, broker.ErrClosed} {
			if !errors.Is(got[i], want) {
				t.Errorf("copy %d: %v, want %v", i, got[i], want)
			}
		}
	})
}

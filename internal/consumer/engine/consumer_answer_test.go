package engine_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

type responderFixture struct {
	*testing.T
	broker *membroker.Broker
	r      *holdfast.Consumer

	mu    sync.Mutex
	kinds map[holdfast.EventKind]int
}

func withResponder(t *testing.T, policy holdfast.Policy, handler func(context.Context, *holdfast.Message) (*holdfast.Reply, error), f func(*responderFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		tr := &responderFixture{T: t, broker: membroker.New(), kinds: map[holdfast.EventKind]int{}}
		tr.broker.DeclareQueue(queue)
		tr.broker.DeclareQueue("caller")
		r, err := holdfast.NewConsumer(tr.broker, holdfast.ConsumerConfig{
			Queue: queue, Answer: handler, Policy: policy, ReplyTo: []string{"caller", "nobody"},
			Observer: holdfast.ObserverFunc(func(e holdfast.Event) {
				tr.mu.Lock()
				defer tr.mu.Unlock()
				tr.kinds[e.Kind]++
			}),
		})
		if err != nil {
			t.Fatal(err)
		}
		tr.r = r
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		synctest.Wait()
		f(tr)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if b := r.Books(); !b.Balanced() || b.InFlight != 0 {
			t.Errorf("books: %+v", b)
		}
		_ = tr.broker.Close()
	})
}

func (tr *responderFixture) ask(replyTo string) {
	tr.Helper()
	m := &broker.Message{ID: "q", Body: []byte("?"), ReplyTo: replyTo, CorrelationID: "c-1"}
	if err := tr.broker.Publish(tr.Context(), broker.Target{Queue: queue}, m); err != nil {
		tr.Fatal(err)
	}
	<-time.After(time.Minute)
	synctest.Wait()
}

func answerRequest(context.Context, *holdfast.Message) (*holdfast.Reply, error) {
	return &holdfast.Reply{Body: []byte("!")}, nil
}

func TestResponderAnswers(t *testing.T) {
	t.Parallel()
	withResponder(t, holdfast.Policy{}, answerRequest, func(tr *responderFixture) {
		tr.ask("caller")
		got := tr.broker.Messages("caller")
		if len(got) != 1 || string(got[0].Message.Body) != "!" || got[0].Message.CorrelationID != "c-1" {
			tr.Errorf("the caller got %+v", got)
		}
	})
}

func TestResponderWhoseCallerIsGone(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"nobody", ""} {
		withResponder(t, holdfast.Policy{}, answerRequest, func(tr *responderFixture) {
			tr.ask(address)
			if b := tr.r.Books(); b.Done != 1 || tr.kinds[holdfast.EventReplyLost] != 1 {
				tr.Errorf("books %+v, events %v", b, tr.kinds)
			}
		})
	}
}

func TestResponderParkIsARetry(t *testing.T) {
	t.Parallel()
	handler := func(context.Context, *holdfast.Message) (*holdfast.Reply, error) {
		return nil, holdfast.Park(errors.New("no"))
	}
	withResponder(t, holdfast.Policy{}, handler, func(tr *responderFixture) {
		tr.ask("caller")
		b := tr.r.Books()
		if b.Delayed != 4 || b.Parked != 1 || tr.kinds[holdfast.EventParkIgnored] != 5 {
			tr.Errorf("books %+v, events %v", b, tr.kinds)
		}
		p := tr.broker.Messages(queue + ".parked")
		if len(p) != 1 || p[0].Message.ReplyTo != "caller" || p[0].Message.CorrelationID != "c-1" || p[0].Capture.Reason != holdfast.ReasonExhausted {
			tr.Errorf("parked %+v", p)
		}
	})
}

func TestAReplyThatCanNeverBeSentParksItsRequest(t *testing.T) {
	t.Parallel()
	withResponder(t, shortPolicy(), answerRequest, func(tr *responderFixture) {
		tr.ask("not-allowed")
		p := tr.broker.Messages(queue + ".parked")
		if b := tr.r.Books(); b.Delayed != 0 || b.Parked != 1 || len(p) != 1 || !strings.Contains(p[0].Capture.Error, "not supported") {
			tr.Errorf("books %+v, parked %+v", b, p)
		}
	})
}

func TestHandlerOrAnswer(t *testing.T) {
	t.Parallel()
	handle := func(context.Context, *holdfast.Message) error { return nil }
	for want, cfg := range map[string]holdfast.ConsumerConfig{
		"either a Handler or": {Queue: queue},
		"or, for requests":    {Queue: queue, Handler: handle, Answer: answerRequest},
		"Brake must be off":   {Queue: queue, Answer: answerRequest, Brake: brake.Config{Share: 0.5}},
	} {
		if _, err := holdfast.NewConsumer(membroker.New(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}

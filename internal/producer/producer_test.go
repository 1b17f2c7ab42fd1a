package producer_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func newProducer(t *testing.T, b broker.Publisher, cfg holdfast.ProducerConfig) *holdfast.Producer {
	t.Helper()
	p, err := holdfast.NewProducer(b, cfg)
	wantClass(t, err, nil)
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func wantClass(t *testing.T, err, class error) {
	t.Helper()
	if !errors.Is(err, class) {
		t.Fatalf("got %v, want %v", err, class)
	}
}

// eachProducer runs test in fake time, with and without outlets. The key "k" leads to the queue "q".
func eachProducer(t *testing.T, test func(*testing.T, *membroker.Broker, *holdfast.Producer)) {
	for _, name := range []string{"pipelined", "serial"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := membroker.New()
				defer b.Close()
				b.DeclareQueue("q")
				b.Bind("shop", "k", "q")
				var to broker.Publisher = b
				if name == "serial" {
					to = struct{ broker.Publisher }{b}
				}
				test(t, b, newProducer(t, to, holdfast.ProducerConfig{Exchange: "shop"}))
			})
		})
	}
}

func TestProducer_sends_a_fresh_copy(t *testing.T) {
	eachProducer(t, func(t *testing.T, b *membroker.Broker, p *holdfast.Producer) {
		m := &holdfast.Message{Headers: map[string]any{"tenant": "acme", "x-holdfast-record-tombstone": "true", broker.HeaderReplayID: "old"}}
		errs := p.PublishBatch(t.Context(), "k", []*holdfast.Message{nil, m, m, {ID: "mine"}})
		wantClass(t, errs[0], broker.ErrConfig)
		wantClass(t, errors.Join(errs[1:]...), nil)
		got := b.Messages("q")
		first, uuid := got[0].Message, regexp.MustCompile(`^\w{8}-\w{4}-4\w{3}-[89ab]\w{3}-\w{12}$`)
		if !uuid.MatchString(first.ID) || first.ID == got[1].Message.ID || got[2].Message.ID != "mine" {
			t.Errorf("ids %q, %q, %q", first.ID, got[1].Message.ID, got[2].Message.ID)
		}
		if len(first.Headers) != 2 || len(m.Headers) != 3 || m.ID != "" {
			t.Errorf("sent %+v, and left %+v", first, m)
		}
	})
}

func TestProducer_does_not_retry_what_waiting_cannot_fix(t *testing.T) {
	eachProducer(t, func(t *testing.T, b *membroker.Broker, p *holdfast.Producer) {
		began, m := time.Now(), &holdfast.Message{}
		b.RefuseClients(broker.ErrCredentials)
		wantClass(t, p.Publish(t.Context(), "k", m), broker.ErrCredentials)
		b.RefuseClients(nil)
		wantClass(t, p.Publish(t.Context(), "other", m), broker.ErrUnrouted)
		wantClass(t, p.Close(), nil)
		wantClass(t, p.Publish(t.Context(), "k", m), broker.ErrClosed)
		if waited := time.Since(began); waited > 0 {
			t.Errorf("waited %v of fake time", waited)
		}
	})
}

func TestProducer_says_whether_a_late_message_may_arrive(t *testing.T) {
	eachProducer(t, func(t *testing.T, b *membroker.Broker, p *holdfast.Producer) {
		b.Stop()
		err := p.Publish(t.Context(), "k", &holdfast.Message{})
		if !errors.Is(err, broker.ErrUnreachable) || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, broker.ErrUnknown) {
			t.Errorf("while stopped: %v", err)
		}
		b.Start()
		b.Block("low on disk")
		errs := p.PublishBatch(t.Context(), "k", slices.Repeat([]*holdfast.Message{{}}, 2000))
		if !errors.Is(errs[0], broker.ErrUnknown) || !strings.Contains(errs[0].Error(), "block") || errs[1999] == nil || errors.Is(errs[1999], broker.ErrUnknown) {
			t.Errorf("while blocked: first %v, last %v", errs[0], errs[1999])
		}
		b.Unblock()
		wantClass(t, p.Publish(t.Context(), "k", &holdfast.Message{}), nil)
	})
}

func TestProducer_loses_nothing_under_faults(t *testing.T) {
	const seed, callers, each = 1, 4, 200
	eachProducer(t, func(t *testing.T, b *membroker.Broker, p *holdfast.Producer) {
		var running sync.WaitGroup
		for caller := range uint64(callers) {
			running.Go(func() {
				random := rand.New(rand.NewPCG(seed, caller))
				for i := range each {
					switch random.IntN(30) {
					case 0:
						b.Cut()
					case 1:
						b.LoseConfirms(1)
					case 2:
						b.Stop()
						time.AfterFunc(50*time.Millisecond, b.Start)
					}
					if err := p.Publish(t.Context(), "k", &holdfast.Message{Body: fmt.Append(nil, caller, i)}); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
				}
			})
		}
		running.Wait()
		ids, bodies := map[string]bool{}, map[string]bool{}
		for _, m := range b.Messages("q") {
			ids[m.Message.ID], bodies[string(m.Message.Body)] = true, true
		}
		if len(ids) != callers*each || len(bodies) != callers*each {
			t.Errorf("seed %d: %d ids and %d bodies, want %d", seed, len(ids), len(bodies), callers*each)
		}
	})
}

func TestProducer_checks_its_configuration(t *testing.T) {
	b := membroker.New()
	defer b.Close()
	for _, cfg := range []holdfast.ProducerConfig{{}, {Queue: "q", Exchange: "x"}, {Queue: "q", Timeout: -1}, {Exchange: "x", ExchangeType: "fanout"}} {
		_, err := holdfast.NewProducer(b, cfg)
		wantClass(t, err, broker.ErrConfig)
	}
	p := newProducer(t, struct{ broker.Publisher }{b}, holdfast.ProducerConfig{Queue: "q", Declare: true})
	wantClass(t, p.Publish(t.Context(), "", &holdfast.Message{}), broker.ErrUnsupported)
}

package engine_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

var errWrongRoute = handlercall.WithHint(errNoTariff, handlercall.WrongRoute)

// verdictHandler answers as a message's body says.
type verdictHandler struct {
	parksErrors atomic.Bool // it has learnt to recognise the messages that fail
}

func (h *verdictHandler) handle(_ context.Context, m *holdfast.Message) error {
	time.Sleep(time.Millisecond) // fake time
	switch body := string(m.Body); {
	case body == "park", body == "error" && h.parksErrors.Load():
		return holdfast.Park(errNoTariff)
	case body == "malformed":
		return holdfast.Malformed(errNoTariff)
	case body == "404":
		return holdfast.Park(errWrongRoute)
	case body == "415":
		return holdfast.Malformed(errWrongRoute)
	case body == "error":
		return errDatabaseDown
	}
	return nil
}

func (h *verdictHandler) handleBatch(ctx context.Context, batch []*holdfast.Message) error {
	for _, m := range batch {
		if err := h.handle(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (h *verdictHandler) config() holdfast.ConsumerConfig {
	return holdfast.ConsumerConfig{Handler: h.handle, Brake: brake.Config{Share: 0.5, Probe: time.Minute}}
}

func withBrakeOfSidecar(t *testing.T, cfg holdfast.ConsumerConfig, f func(*fixture), opts ...membroker.Option) {
	t.Helper()
	withServiceAfter(t, handlercall.Service{BrakeIsDefault: true}, cfg, func(*fixture) {}, f, opts...)
}

func (tr *fixture) publishMany(n int, body string) { tr.publish(slices.Repeat([]string{body}, n)...) }

// tripWithErrors leaves the brake on, with its messages held. The newest has failed a moment ago.
func (tr *fixture) tripWithErrors() {
	for i := 0; tr.consumer.Health().Braked == ""; i++ {
		if i == 300 {
			tr.Fatal("errors do not trip the brake")
		}
		tr.publish("error")
		tr.advance(time.Second)
	}
	tr.advance(3 * time.Minute)
}

func TestDefaultBrake_does_not_count_poison(t *testing.T) {
	t.Parallel()
	for kind, opts := range brokerKinds {
		for _, verdict := range []string{"park", "malformed"} {
			t.Run(kind+", "+verdict, func(t *testing.T) {
				withBrakeOfSidecar(t, new(verdictHandler).config(), func(tr *fixture) {
					tr.publishMany(200, verdict)
					tr.publishMany(10, "good")
					tr.advance(time.Second)
					if b := tr.consumer.Books(); b.Done != 10 || b.Parked != 200 || tr.count(holdfast.EventBraked) > 0 {
						tr.Errorf("books: %+v", b)
					}
				}, opts...)
			})
		}
	}
}

func TestDefaultBrake_parks_poison_while_it_is_on(t *testing.T) {
	t.Parallel()
	var h verdictHandler
	batches := h.config()
	batches.Handler = nil
	batches.Batch = holdfast.BatchConfig{Size: 20, Wait: time.Second, Handler: h.handleBatch}
	for name, cfg := range map[string]holdfast.ConsumerConfig{"single": h.config(), "batches": batches} {
		for kind, opts := range brokerKinds {
			t.Run(name+", "+kind, func(t *testing.T) {
				withBrakeOfSidecar(t, cfg, func(tr *fixture) {
					tr.tripWithErrors()
					before := len(tr.parked())
					tr.publishMany(100, "park")
					tr.publishMany(100, "malformed")
					tr.advance(10 * time.Second)
					poison := tr.parked()[before:]
					if len(poison) != 200 || tr.consumer.Health().Braked == "" {
						tr.Fatalf("want 200 parked, and the brake still on: %d, %+v", len(poison), tr.consumer.Health())
					}
					if sign := poison[0].Capture.Brake; sign != "" {
						tr.Errorf("poison takes the blame for the brake, with the sign %q", sign)
					}
					for range 5 {
						tr.publish("good", "park")
					}
					tr.advance(time.Second)
					if tr.count(holdfast.EventUnbraked) != 1 {
						tr.Error("poison between five successes has kept the brake on")
					}
				}, opts...)
			})
		}
	}
}

func TestDefaultBrake_parks_held_messages_that_turn_out_to_be_poison(t *testing.T) {
	t.Parallel()
	var h verdictHandler
	withBrakeOfSidecar(t, h.config(), func(tr *fixture) {
		tr.tripWithErrors()
		h.parksErrors.Store(true)
		tr.advance(25 * time.Minute)
		if held := tr.broker.Messages(queue + ".hold"); len(held) > 0 || len(tr.parked()) < 100 {
			tr.Errorf("%d are held, and %d parked", len(held), len(tr.parked()))
		}
	})
}

func TestBrakesThatStopAFloodOfVerdicts(t *testing.T) {
	t.Parallel()
	type config = holdfast.ConsumerConfig
	for name, c := range map[string]struct {
		answer            string
		chosen            bool
		change            func(*config)
		parked, discarded int64
	}{
		"404":          {answer: "404", parked: 19},
		"415":          {answer: "415", parked: 19},
		"chosen":       {answer: "park", chosen: true, parked: 19},
		"strict_order": {answer: "park", change: func(c *config) { c.StrictOrder = true }, parked: 19},
		"secrets":      {answer: "park", change: func(c *config) { c.SensitiveKeys = []string{"queue:" + queue} }, discarded: 19},
		"other_keys":   {answer: "malformed", change: func(c *config) { c.SensitiveKeys = []string{"invite.*"} }, parked: 19},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := new(verdictHandler).config()
			if c.change != nil {
				c.change(&cfg)
			}
			withServiceAfter(t, handlercall.Service{BrakeIsDefault: !c.chosen}, cfg, func(*fixture) {}, func(tr *fixture) {
				tr.publishMany(200, c.answer)
				tr.advance(50 * time.Second)
				if b := tr.consumer.Books(); b.Parked != c.parked || b.Discarded != c.discarded || tr.consumer.Health().Braked == "" {
					tr.Errorf("books: %+v", b)
				}
			})
		})
	}
}

//nolint:staticcheck // it tests the deprecated names
package consumer_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestDeprecated_Exhausted_decides_the_fate(t *testing.T) {
	t.Parallel()
	for exhausted, want := range map[holdfast.Exhausted]holdfast.EventKind{holdfast.ExhaustedHold: holdfast.EventHeld, holdfast.ExhaustedPark: holdfast.EventParked} {
		cfg := holdfast.ConsumerConfig{
			Policy:  holdfast.Policy{Ladder: holdfast.NoRetry, Exhausted: exhausted},
			Handler: func(context.Context, *holdfast.Message) error { return errors.New("no") },
		}
		withConsumer(t, cfg, func(tr *fixture) {
			if tr.publish("a"); tr.count(want) != 1 {
				tr.Errorf("%s: %+v", exhausted, tr.consumer.Books())
			}
		})
	}
}

func TestDeprecated_Exhausted_is_refused_if_it_cannot_be_honoured(t *testing.T) {
	t.Parallel()
	for _, p := range []holdfast.Policy{{Exhausted: "drop"}, {Exhausted: holdfast.ExhaustedPark, HoldExhausted: true}} {
		_, err := holdfast.NewConsumer(membroker.New(), holdfast.ConsumerConfig{Queue: queue, Policy: p, Handler: new(failingHandler).handle})
		if !errors.Is(err, broker.ErrConfig) {
			t.Errorf("%+v: %v", p, err)
		}
	}
}

func TestDeprecated_ReleaseBrake_leaves_a_pause(t *testing.T) {
	t.Parallel()
	var s failingHandler
	withConsumer(t, holdfast.ConsumerConfig{Brake: holdfast.Brake{Share: 0.5}, Handler: s.handle}, func(tr *fixture) {
		tr.publish(bodies(holdfast.DefaultBrakeMin)...)
		s.well.Store(true)
		tr.consumer.Pause()
		first, second := tr.consumer.ReleaseBrake(), tr.consumer.ReleaseBrake()
		if h := tr.consumer.Health(); !first || second || h.Braked != "" || h.PausedSince.IsZero() {
			tr.Errorf("%v, then %v: %+v", first, second, h)
		}
	})
}

func TestDeprecated_Responder_replies_to_any_queue_within_its_grace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New()
		defer b.Close()
		b.DeclareQueue(queue)
		b.DeclareQueue("answers")
		cfg := holdfast.ResponderConfig{Queue: queue}
		if _, err := holdfast.NewResponder(b, cfg); !errors.Is(err, broker.ErrConfig) {
			t.Errorf("without a handler: %v", err)
		}
		running, stop := context.WithCancel(t.Context())
		defer stop()
		cfg.Handler = func(ctx context.Context, _ *holdfast.Message) (*holdfast.Reply, error) {
			stop()
			<-time.After(29 * time.Second)
			return &holdfast.Reply{Body: []byte("pong")}, ctx.Err()
		}
		r, err := holdfast.NewResponder(b, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(b.Publish(running, broker.Target{Queue: queue}, &broker.Message{ReplyTo: "answers"}), r.Run(running)); err != nil {
			t.Fatal(err)
		}
		if n := len(b.Messages("answers")); n != 1 || r.Books().Done != 1 || r.Health().State != holdfast.StateStopped {
			t.Errorf("%d replies: %+v", n, r.Health())
		}
	})
}

func TestDeprecated_Readiness_and_Liveness(t *testing.T) {
	t.Parallel()
	for symptom, tc := range map[holdfast.Symptom]struct {
		health       holdfast.Health
		ready, alive bool
	}{
		"":                     {holdfast.Health{State: holdfast.StateAttached}, true, true},
		holdfast.SymptomBraked: {holdfast.Health{State: holdfast.StateAttached, Braked: "ab"}, false, true},
		holdfast.SymptomFailed: {holdfast.Health{State: holdfast.StateStopped, Err: "no"}, false, false},
	} {
		tc.health.Queue = queue
		part := holdfast.MonitorFunc(func() holdfast.Health { return tc.health })
		ask := func(h http.Handler, ok bool) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			var got struct{ Queues []holdfast.HealthCheck }
			want := []holdfast.HealthCheck{{Queue: queue, OK: ok, State: tc.health.State, Reason: symptom, Fingerprint: tc.health.Braked}}
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || (w.Code == http.StatusOK) != ok || !slices.Equal(got.Queues, want) {
				t.Errorf("%q: %d %s", symptom, w.Code, w.Body)
			}
		}
		ask(holdfast.Readiness(part), tc.ready)
		ask(holdfast.Liveness(part), tc.alive)
	}
}

func TestDeprecated_Findings_have_their_kinds(t *testing.T) {
	t.Parallel()
	p := holdfast.Policy{Exhausted: holdfast.ExhaustedHold}
	var got []holdfast.FindingKind
	for _, f := range holdfast.Findings(p, queue, broker.Capabilities{Attempts: true, NativeLimit: 1, Unenforceable: "no policy"}) {
		got = append(got, f.Kind)
	}
	if !slices.Equal(got, []holdfast.FindingKind{holdfast.FindingSenseless, holdfast.FindingSenseless, holdfast.FindingNativeFirst, holdfast.FindingUnenforceable}) {
		t.Error(got)
	}
	if found := holdfast.Findings(p, queue, broker.Capabilities{Delay: true, Hold: true}); found != nil {
		t.Error(found)
	}
}

func TestDeprecated_Fingerprint_keeps_its_values(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`no customer 17 for "a"`, "no  customer a@b.example for https://b.example/1"} {
		if got := holdfast.Fingerprint(queue, holdfast.ReasonVerdict, "T", text); got != "32822198ee85ef2f" {
			t.Errorf("%s: %s", text, got)
		}
	}
}

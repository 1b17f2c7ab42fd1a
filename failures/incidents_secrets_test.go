package failures_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

// aliasBroker also calls the queue orders shop/orders, as Pub/Sub does.
type aliasBroker struct{ *membroker.Broker }

func (b aliasBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.ResolveQueue = b.ResolveQueue
	return tools
}

func (aliasBroker) ResolveQueue(_ context.Context, name string) (string, error) {
	return strings.TrimPrefix(name, "shop/"), nil
}

// holdInvitation returns a broker on which a consumer without a rule for secrets holds a message whose error quotes it.
func holdInvitation(t *testing.T) aliasBroker {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("orders")
	b.Bind("shop", "invite.sent", "orders")
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "orders", Observer: holdfast.Observers(), Policy: holdfast.Policy{Ladder: []time.Duration{}, HoldExhausted: true},
		Handler: func(_ context.Context, m *holdfast.Message) error { return fmt.Errorf("cannot send %s", m.Body) },
	})
	check(err)
	var running sync.WaitGroup
	running.Go(func() { _ = consumer.Run(t.Context()) })
	t.Cleanup(running.Wait)
	check(b.Publish(t.Context(), broker.Target{Exchange: "shop", Key: "invite.sent"}, &broker.Message{Body: []byte("swordfish")}))
	testenv.Eventually(t, time.Minute, "it is held", func() bool { return consumer.Books().Held == 1 })
	return aliasBroker{b}
}

func TestAlarm_about_held_secrets_has_no_error_and_advises_no_replay(t *testing.T) {
	for pattern, isSecret := range map[string]bool{"invite.*": true, "queue:orders": true, "queue:shop/orders": true, "queue:shop/*": true, "queue:mail": false} {
		t.Run(pattern, func(t *testing.T) {
			s := newIncidentSite(t)
			s.policy.SensitiveKeys = []string{pattern}
			check(s.store.SetPolicy(t.Context(), s.policy, onCall))
			server, err := failures.NewServer(s.store, failures.ServerConfig{
				Brokers: []failures.Broker{{Name: "main", Driver: holdInvitation(t)}}, Notifier: &s.hook, Logger: slog.New(slog.DiscardHandler),
			})
			check(err)
			server.WatchQueues(func(context.Context, []incident.Source) incident.Survey { return s.seen })
			s.see(0, 1, 1)
			s.seen.Queues[0].HeldFailed = &queues.FailedCount{Failed: 1}
			for minutes := range 4 {
				check(server.NotifyAt(t.Context(), time.Duration(minutes)*61*time.Second))
			}
			text := s.heard(&s.hook, "held")[0].Text
			if strings.Contains(text, "swordfish") == isSecret || strings.Contains(text, "replay") == isSecret {
				t.Errorf("the text is %q", text)
			}
		})
	}
}

func TestAlarm_about_dead_letters_that_may_be_secret_advises_no_replay_of_those(t *testing.T) {
	for pattern, want := range map[string]string{"queue:orders": "They are secret", "queue:dead": "They are secret", "invite.*": "those that are not secret"} {
		t.Run(pattern, func(t *testing.T) {
			s := newIncidentSite(t)
			check(policytest.Weaken(t.Context(), s.store, failures.Policy{SensitiveKeys: []string{pattern}}, onCall))
			s.flow(func() { s.seeDeadLetters("orders", 0) })
			s.flow(func() { s.seeDeadLetters("orders", 20) })
			if text := s.heard(&s.hook, "untaken", "over")[0].Text; !strings.Contains(text, want) || strings.Contains(text, "replay them") {
				t.Errorf("the text is %q", text)
			}
		})
	}
}

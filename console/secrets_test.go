package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// aliasBroker also calls the queue orders shop/orders, as Pub/Sub does.
type aliasBroker struct {
	*membroker.Broker
	refusesLookups atomic.Bool
}

func (b *aliasBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.ResolveQueue = b.ResolveQueue
	tools.OtherSpellings = b.OtherSpellings
	return tools
}

func (b *aliasBroker) ResolveQueue(_ context.Context, name string) (string, error) {
	if b.refusesLookups.Load() && strings.Contains(name, "/") {
		return name, broker.ErrPermission
	}
	return strings.TrimPrefix(name, "shop/"), nil
}

func (*aliasBroker) OtherSpellings(_ context.Context, queue string) ([]string, error) {
	return []string{"shop/" + queue}, nil
}

// secretSite has a consumer without the rule for secrets, which has parked one message and held another.
type secretSite struct {
	hidingSite
	driver *aliasBroker
}

func newSecretSite(t *testing.T, pattern string) *secretSite {
	t.Parallel()
	s := &secretSite{hidingSite: hidingSite{T: t, broker: membroker.New()}}
	s.driver = &aliasBroker{Broker: s.broker}
	t.Cleanup(func() { _ = s.broker.Close() })
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	s.must(err)
	t.Cleanup(db.Close)
	s.store = failures.New(db)
	s.must(s.store.Migrate(t.Context()))
	s.must(s.store.SetPolicy(t.Context(), failures.Policy{SensitiveKeys: []string{pattern}}, tester))
	s.broker.DeclareQueue("orders")
	consumer, err := holdfast.NewConsumer(s.broker, holdfast.ConsumerConfig{
		Queue: "orders", Observer: holdfast.Observers(), Policy: holdfast.Policy{Ladder: []time.Duration{}, HoldExhausted: true},
		Handler: func(_ context.Context, m *holdfast.Message) error {
			if m.ID == "held" {
				return fmt.Errorf("cannot send %s", m.Body)
			}
			return holdfast.Park(fmt.Errorf("cannot send %s", m.Body))
		},
	})
	s.must(err)
	s.run(consumer.Run)
	for _, id := range []string{"held", "parked"} {
		s.must(s.broker.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{ID: id, Body: []byte(`{"invite":"swordfish"}`)}))
	}
	testenv.Eventually(t, time.Minute, "both have failed", func() bool { return consumer.Books().Held == 1 && consumer.Books().Parked == 1 })
	return s
}

func (s *secretSite) run(work func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = work(s.Context()) })
	s.Cleanup(running.Wait)
}

func (s *secretSite) serve() *failures.Server {
	server, err := failures.NewServer(s.store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: "main", Driver: s.driver, Queues: []string{membroker.ParkedQueue("orders")}}}, Logger: slog.New(slog.DiscardHandler),
	})
	s.must(err)
	s.run(server.Run)
	return server
}

func (s *secretSite) await(what string, done func(failures.Status) bool) (status failures.Status) {
	s.Helper()
	testenv.Eventually(s, time.Minute, what, func() bool {
		var err error
		status, err = s.store.Status(s.Context())
		return err == nil && done(status)
	})
	return status
}

// checkPages reads all that shows an error or a body without an entry in the audit log.
func (s *secretSite) checkPages(more ...string) {
	h, err := Handler(withServe(Config{
		Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.driver, Queues: []string{"orders"}}},
		Access: Access{Tokens: []Token{{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}}}},
	}))
	s.must(err)
	testenv.Eventually(s, time.Minute, "the hold is shown", func() bool {
		_, text := s.request(h, http.MethodGet, "api/v1/queues", nil)
		return strings.Contains(text, `"hold":{"held":1,"error"`)
	})
	pages := []string{
		"", "queues", "outages", "failures", "messages", "messages?q=invite", "messages?q=id:held", "plans/new?kind=replay&q=queue:orders",
		"queue?broker=main&queue=orders", "queue?broker=main&queue=orders&retrying=true",
		"api/v1/overview", "api/v1/queues", "api/v1/outages", "api/v1/failures", "api/v1/messages", "api/v1/messages?q=id:held",
	}
	for _, page := range append(pages, more...) {
		u, err := url.Parse(page)
		s.must(err)
		status, text := s.request(h, http.MethodGet, u.Path, u.Query())
		if leak := findHiddenValue(text); leak != "" || status != http.StatusOK {
			s.Errorf("/%s answers %d with %q", page, status, leak)
		}
	}
}

func TestSecrets_are_dropped_and_their_hold_is_hidden_under_each_name(t *testing.T) {
	for _, pattern := range []string{"queue:orders", "queue:shop/orders"} {
		t.Run(pattern, func(t *testing.T) {
			s := newSecretSite(t, pattern)
			s.serve()
			status := s.await("serve has taken it", func(status failures.Status) bool { return status.SecretsDropped+status.Books.Arrived == 1 })
			if status.Books.Arrived != 0 {
				t.Error("the secret was stored")
			}
			s.checkPages()
		})
	}
}

func TestSecrets_that_a_wildcard_matches_by_another_name_are_only_hidden(t *testing.T) {
	s := newSecretSite(t, "queue:shop/*")
	s.serve()
	status := s.await("serve has taken it", func(status failures.Status) bool {
		return status.ReplaysHeld && status.SecretsDropped+status.Books.States[failures.Waiting] == 1
	})
	if status.SecretsDropped != 0 {
		t.Fatal("a wildcard has deleted it")
	}
	m, err := s.store.Messages.Get(t.Context(), 1)
	s.must(err)
	s.checkPages("messages/1", "api/v1/messages/1", "failures/"+m.Group, "api/v1/failures/"+m.Group)
	if n, err := s.store.Messages.Count(t.Context(), "swordfish"); err != nil || n.N != 0 {
		t.Errorf("a search finds %d: %v", n.N, err)
	}
	replayed := func() int64 {
		p, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Replay, Filter: "queue:orders", IncludeHeld: true}, tester)
		s.must(err)
		return p.Total
	}
	if n := replayed(); n != 0 {
		t.Errorf("a plan replays %d", n)
	}

	s.must(policytest.Weaken(t.Context(), s.store, failures.Policy{}, tester))
	m, err = s.store.Messages.Get(t.Context(), 1)
	s.must(err)
	if sensitive.IsHidden(m.Stored) || !strings.Contains(m.Stored.Capture.Error, "swordfish") || replayed() != 2 {
		t.Errorf("without the rule, the message is not whole again: %+v", m.Stored.Capture)
	}
}

func TestSecrets_from_before_their_rule_are_hidden_under_each_name(t *testing.T) {
	for _, pattern := range []string{"queue:orders", "queue:shop/orders", "queue:shop/*"} {
		t.Run(pattern, func(t *testing.T) {
			s := newSecretSite(t, "queue:another")
			s.serve()
			s.await("it is stored", func(status failures.Status) bool { return status.Books.States[failures.Waiting] == 1 })
			before, err := s.store.Messages.Get(t.Context(), 1)
			s.must(err)
			awaitFound := func(want int64) {
				testenv.Eventually(t, time.Minute, fmt.Sprint("a search finds ", want), func() bool {
					n, err := s.store.Messages.Count(t.Context(), "swordfish")
					return err == nil && n.N == want
				})
				s.must(s.store.CatchUp(t.Context()))
			}
			awaitFound(1)

			s.must(policytest.Weaken(t.Context(), s.store, failures.Policy{SensitiveKeys: []string{pattern}}, tester))
			awaitFound(0)
			m, err := s.store.Messages.Get(t.Context(), 1)
			s.must(err)
			s.checkPages("messages/1", "api/v1/messages/1", "failures/"+m.Group, "failures/"+before.Group, "api/v1/failures/"+before.Group)
			p, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Replay, Filter: "queue:orders"}, tester)
			s.must(err)
			if p.Total != 0 {
				t.Errorf("a plan replays %d", p.Total)
			}

			s.must(policytest.Weaken(t.Context(), s.store, failures.Policy{}, tester))
			awaitFound(1)
			m, err = s.store.Messages.Get(t.Context(), 1)
			s.must(err)
			if sensitive.IsHidden(m.Stored) || m.Group != before.Group || m.Error != before.Error {
				t.Errorf("without the rule, the message is not as before: %+v", m.Summary)
			}
		})
	}
}

func TestSecrets_from_before_their_rule_are_hidden_before_they_are_indexed_again(t *testing.T) {
	s := newSecretSite(t, "queue:another")
	in, err := s.store.Intake(t.Context(), "main", "orders.parked")
	s.must(err)
	s.must(in.Keep(t.Context(), []*broker.Stored{{
		Queue: "orders.parked", Message: &broker.Message{ID: "early", Body: []byte(`{"invite":"swordfish"}`), Origin: broker.Origin{Queue: "orders"}},
		Capture: &broker.Capture{Error: `cannot send swordfish to "swordfish"`},
	}}))
	s.must(s.store.CatchUp(t.Context()))
	before, err := s.store.Messages.Get(t.Context(), 1)
	s.must(err)
	s.must(policytest.Weaken(t.Context(), s.store, failures.Policy{SensitiveKeys: []string{"queue:orders"}}, tester))
	pages := []string{"messages/1", "api/v1/messages/1", "failures/" + before.Group, "api/v1/failures/" + before.Group}
	s.checkPages(pages...)
	// Commands know a secret by this error, and then suggest no replay.
	if m, err := s.store.Messages.Get(t.Context(), 1); err != nil || m.Error != sensitive.HiddenError {
		t.Errorf("its error is %q: %v", m.Error, err)
	}
	s.must(s.store.CatchUp(t.Context()))
	s.checkPages(pages...)
}

func TestSecrets_stay_on_the_broker_while_their_name_cannot_be_looked_up(t *testing.T) {
	s := newSecretSite(t, "queue:shop/orders")
	s.driver.refusesLookups.Store(true)
	server := s.serve()
	status := s.await("serve has tried", func(status failures.Status) bool {
		return errors.Is(server.Err(), broker.ErrPermission) || status.SecretsDropped+status.Books.Arrived > 0
	})
	if status.SecretsDropped+status.Books.Arrived > 0 {
		t.Fatalf("serve has guessed: %+v", status)
	}
	s.checkPages()
	s.driver.refusesLookups.Store(false)
	s.await("it is dropped", func(status failures.Status) bool { return status.SecretsDropped == 1 && status.Books.Arrived == 0 })
}

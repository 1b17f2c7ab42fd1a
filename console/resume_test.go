package console

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestEachResumeSaysWhatElseStopsTheQueue(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("billing")
	b.DeclareQueue(b.HoldPlace("billing"))
	if err := b.Publish(t.Context(), broker.Target{Queue: "billing"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	store := failures.New(db)
	seen := incident.Survey{Queues: []incident.Queue{{Source: incident.Source{Broker: "main", Queue: "billing"}, Ready: 1}}}
	if err := errors.Join(store.Migrate(t.Context()), store.SourceQueues().Record(t.Context(), seen)); err != nil {
		t.Fatal(err)
	}
	h, err := Handler(Config{
		Store: store, Brokers: []Broker{{Name: "main", Driver: b, Queues: []string{"billing"}}},
		Access: Access{Tokens: []Token{{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, time.Minute, "the queue is among those that nobody consumes", func() bool {
		_, idle, _ := strings.Cut(doRequest(h, "admin", http.MethodGet, "outages").Body.String(), `id="queues"`)
		return strings.Contains(idle, "billing")
	})
	for _, step := range []struct{ action, want string }{
		{"queue/pause?accept_risk=unknown-limits&", ">paused</span>"},
		{"outages/resume?", "<code>holdfast queue resume billing</code>"},
		{"queue/resume?", "the broker sees no consumer of billing, but a consumer may leave its queue while it is paused"},
	} {
		answer := doRequest(h, "admin", http.MethodPost, step.action+"broker=main&queue=billing&why=fixed")
		next := strings.TrimLeft(answer.Header().Get("Location"), "./")
		if page := doRequest(h, "admin", http.MethodGet, next).Body.String(); !strings.Contains(page, step.want) {
			t.Errorf("%s answers %d, and %q lacks %q", step.action, answer.Code, next, step.want)
		}
	}
}

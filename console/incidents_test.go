package console

import (
	"fmt"
	"html"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestThePagesOfABrakedQueueSayWhatHappenedAndHowToGoOn(t *testing.T) {
	t.Parallel()
	const failure, madeUpID = "(sqlite3.IntegrityError) field currency: literal_error", "made-up-id"
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("billing")
	must(b.Publish(t.Context(), broker.Target{Queue: "billing"}, &broker.Message{}))
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	must(err)
	t.Cleanup(db.Close)
	store := failures.New(db)
	must(store.Migrate(t.Context()))
	intake, err := store.Intake(t.Context(), "main", "billing.parked")
	must(err)
	trace := strings.Repeat("a", 32)
	for i, sign := range []string{"", broker.BrakeNear} {
		c := &broker.Capture{ID: madeUpID, Origin: broker.Origin{Queue: "billing"}, Reason: broker.ReasonVerdict, Attempt: 1, Error: failure, FailedAt: time.Now(), Brake: sign}
		m := &broker.Message{Body: fmt.Appendf(nil, `{"order_id":"ORD-%d"}`, i), Origin: c.Origin, Headers: map[string]any{"traceparent": "00-" + trace + "-" + trace[:16] + "-01"}}
		must(intake.Keep(t.Context(), []*broker.Stored{{Message: m, Capture: c}}))
	}
	must(store.CatchUp(t.Context()))
	h, err := Handler(withServe(Config{
		Store: store, Brokers: []Broker{{Name: "main", Driver: b, Queues: []string{"billing"}}}, TraceURL: "https://traces.example/{trace_id}",
		Access: Access{Tokens: []Token{{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}}}},
	}))
	must(err)
	page := func(path string) string {
		return html.UnescapeString(doRequest(h, "admin", http.MethodGet, path).Body.String())
	}
	testenv.Eventually(t, time.Minute, "the brake", func() bool { return strings.Contains(page(""), "<h1>The brake has paused billing") })
	group := broker.Fingerprint(failure)
	for path, want := range map[string]string{
		"outages":                            "The brake has paused 1 queue",
		"queue?broker=main&queue=billing":    "holdfast replay queue:billing group:" + group + " --set",
		"queues":                             ">paused<",
		"failures":                           "the brake has paused billing",
		"failures/" + group:                  "<h1>(IntegrityError) field currency: not an allowed value",
		"plans/new?kind=replay&q=queue:bil*": "body.order_id is ORD-1",
	} {
		if got := page(path); !strings.Contains(got, want) || strings.Contains(got, madeUpID) {
			t.Errorf("/%s lacks %q, or has Holdfast's id: %s", path, want, got)
		}
	}
	if !strings.Contains(page("messages/1"), `href="https://traces.example/`+trace) {
		t.Error("the trace is no link")
	}
}

func TestATraceURLThatCannotWorkIsRefused(t *testing.T) {
	for _, address := range []TraceURL{"https://traces.example/", "javascript:{trace_id}", "https://user:s3cret@traces.example/{trace_id}"} {
		if address.Check() == nil {
			t.Errorf("%s passes", address)
		}
	}
}

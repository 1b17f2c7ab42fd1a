package console

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestNoPageGivesAnAllClearWhileServeCannotWrite(t *testing.T) {
	t.Parallel()
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("orders")
	var isFull atomic.Bool
	c := Config{Store: failures.New(db), Brokers: []Broker{{Name: "main", Driver: b, Queues: []string{"orders"}}}}
	c.Look = func() Look { return Look{Broker: "main", OnlyWatches: true} }
	c.WriteError = func() error {
		if !isFull.Load() {
			return nil
		}
		return fmt.Errorf("%w: no room at postgres://app:hunter2@db/failures", store.ErrFull)
	}
	c.Access.Tokens = []Token{{Name: "reader", Secret: secretOf("reader"), Permission: Permission{Role: Reader}}}
	if err := c.Store.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	h, err := Handler(withServe(c))
	if err != nil {
		t.Fatal(err)
	}
	page := func(who, path string) string { return doRequest(h, who, http.MethodGet, path).Body.String() }
	testenv.Eventually(t, time.Minute, "the all-clear", func() bool {
		return strings.Contains(page("reader", "api/v1/queues"), `"state":"idle"`) && strings.Contains(page("reader", ""), "needs attention")
	})

	const cause, queue = "no room at", "queue?broker=main&queue=orders"
	expectCause := func() {
		t.Helper()
		for _, path := range []string{"", "queues", queue, "failures", "messages", "plans", "api/v1/overview", "api/v1/queues", "api/v1/" + queue, "api/v1/status", "api/v1/messages"} {
			text := page("reader", path)
			if !strings.Contains(text, cause) {
				t.Errorf("/%s lacks the cause: %s", path, text)
			}
			for _, unwanted := range []string{"hunter2", "needs attention", "No queue has", "accounted for", ">idle<", `"state":"idle"`, "no holdfast serve runs"} {
				if strings.Contains(text, unwanted) {
					t.Errorf("/%s says %q: %s", path, unwanted, text)
				}
			}
			if strings.Contains(page("", path), cause) {
				t.Errorf("/%s shows the cause to a stranger", path)
			}
		}
	}
	isFull.Store(true)
	expectCause()
	db.Close() // Now it cannot be read either.
	expectCause()
}

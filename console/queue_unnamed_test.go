package console

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// Six letters of orders lie in one dead-letter queue with three that name no queue.
func TestTheReplayButtonTakesWhatTheHeadingCounts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		place           string
		ofBilling, want int
	}{{"orders.dlq", 0, 9}, {"dead-letters", 0, 6}, {"orders.dlq", 1, 6}} {
		t.Run(fmt.Sprintf("%s_with_%d_of_billing", c.place, c.ofBilling), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				letters := failedOrders(6+c.ofBilling, 5, broker.ReasonExhausted)
				for _, m := range letters[6:] {
					m.Capture.Origin.Queue = "billing"
					m.Message.Origin.Queue = "billing"
					m.Capture.Each(func(name string, value any) { m.Message.Headers[name] = value })
				}
				for i := range 3 {
					letters = append(letters, &broker.Stored{Message: &broker.Message{Body: fmt.Appendf(nil, `{"order":%d}`, i)}})
				}
				page := pageOfStoredLetters(t, c.place, letters)
				hasButton := strings.Contains(page, fmt.Sprintf("Replay %d…", c.want)) || strings.Contains(page, fmt.Sprintf("Replay all %d…", c.want))
				showsOthers := strings.Contains(page, "3 more in "+c.place+" do not name their queue")
				if !strings.Contains(page, fmt.Sprintf("orders: %d messages failed", c.want)) || !hasButton || showsOthers != (c.want == 6) {
					t.Error(page)
				}
			})
		})
	}
}

func pageOfStoredLetters(t *testing.T, place string, letters []*broker.Stored) string {
	b := &holdingBroker{Broker: membroker.New()}
	t.Cleanup(func() { _ = b.Close() })
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	store := failures.New(db)
	if err := store.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	intake, err := store.Intake(t.Context(), "main", place)
	if err != nil {
		t.Fatal(err)
	}
	h, err := Handler(withServe(Config{
		Store: store, Brokers: []Broker{{Name: "main", Driver: b, Queues: []string{"orders"}}},
		Access: Access{Tokens: []Token{{Name: "operator", Secret: secretOf("operator"), Permission: Permission{Role: Operator}}}},
	}))
	if err := errors.Join(err, intake.Keep(t.Context(), letters), store.CatchUp(t.Context())); err != nil {
		t.Fatal(err)
	}
	return markup.ReplaceAllString(doRequest(h, "operator", http.MethodGet, pageOfOrders).Body.String(), " ")
}

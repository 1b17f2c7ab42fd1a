package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestAServeThatOnlyWatchesBlamesNobodyForOldDeadLetters(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	h := newHandler(t, Broker{Name: "main", Driver: b, Look: func() Look {
		return Look{Broker: "main", OnlyWatches: true, Unwatched: []string{"It leaves out payroll"}, Untaken: []Untaken{{Queue: "orders.dlq", Messages: 7}}}
	}})
	page := doRequest(h, "reader", http.MethodGet, "").Body.String()
	for text, wanted := range map[string]bool{"7 in orders.dlq": true, "holdfast console": true, "file of serve": false, "does not take": false, "No failed messages": false} {
		if strings.Contains(page, text) != wanted {
			t.Errorf("%q: want %v", text, wanted)
		}
	}
	for _, path := range []string{"", "queues", "api/v1/overview", "api/v1/queues"} {
		for who, wanted := range map[string]bool{"reader": true, "admin of some queues": false} {
			if strings.Contains(doRequest(h, who, http.MethodGet, path).Body.String(), "leaves out payroll") != wanted {
				t.Errorf("the unwatched queue on /%s of %s: want %v", path, who, wanted)
			}
		}
	}
}

func TestTheOverviewOfTwoThousandQueuesIsShort(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	var names []string
	for i := range 2000 {
		names = append(names, fmt.Sprint("queue", i))
	}
	h, err := Handler(newConfig(t, Broker{Name: "main", Driver: b, Queues: names}))
	if err != nil {
		t.Fatal(err)
	}
	if page := doRequest(h, "reader", http.MethodGet, "").Body.String(); !strings.Contains(page, "queues is unknown") || len(page) > 30_000 {
		t.Errorf("without a server, it has %d bytes: %.300s", len(page), page)
	}
}

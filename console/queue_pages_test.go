package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/broker"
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

type countingBroker struct {
	*membroker.Broker
	questions atomic.Int64
}

func (b *countingBroker) Depth(context.Context, string) (broker.Depth, error) {
	b.questions.Add(1)
	return broker.Depth{Consumers: 1}, nil
}

func TestTwoThousandQueuesTakeNoMoreQuestionsThanFiveHundred(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ask := func(n int) int64 {
			b := &countingBroker{Broker: membroker.New()}
			defer func() { _ = b.Close() }()
			var names []string
			for i := range n {
				names = append(names, fmt.Sprint("queue", i))
			}
			page := doRequest(newHandler(t, Broker{Name: "main", Driver: b, Queues: names}), "reader", http.MethodGet, "").Body.String()
			synctest.Wait()
			if !strings.Contains(page, "queues is unknown") || len(page) > 30_000 {
				t.Errorf("without a server, the overview of %d queues has %d bytes: %.300s", n, len(page), page)
			}
			return b.questions.Load()
		}
		if few, many := ask(500), ask(2000); few == 0 || many > few {
			t.Errorf("%d questions, and then %d", few, many)
		}
	})
}

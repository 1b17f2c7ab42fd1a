package console

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// slowBroker is a broker whose answers take longer than a page waits.
type slowBroker struct {
	*membroker.Broker
	ready atomic.Int64
}

func (d *slowBroker) Depth(_ context.Context, queue string) (broker.Depth, error) {
	<-time.After(time.Second)
	if queue != "shipping" {
		return broker.Depth{}, nil
	}
	return broker.Depth{Messages: int(d.ready.Load())}, nil
}

// Brokers are only asked while a page is open. So the first page of the night may have the numbers of the day before.
func TestPagesSayWhenTheBrokersNumbersAreOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &slowBroker{Broker: membroker.New()}
		defer func() { _ = b.Close() }()
		h := newHandler(t, Broker{Name: "main", Driver: b, Queues: []string{"shipping"}})
		page := func(path string) string { return doRequest(h, "reader", http.MethodGet, path).Body.String() }
		page("")
		for _, path := range []string{"", "outages", "queues"} {
			<-time.After(8*time.Hour + time.Minute)
			b.ready.Add(1)
			if got := page(path); !strings.Contains(got, "numbers are 8 h old") {
				t.Errorf("/%s does not warn: %s", path, got)
			}
			<-time.After(3 * time.Second)
			if got := page(path); strings.Contains(got, "numbers are") {
				t.Errorf("/%s still warns: %s", path, got)
			}
		}

		// An open page must drop the warning even if the numbers are the same.
		<-time.After(8*time.Hour - time.Duration(time.Now().Second())*time.Second)
		old := page("events")
		<-time.After(3 * time.Second)
		if page("events") == old {
			t.Error("the pulse has not changed")
		}
	})
}

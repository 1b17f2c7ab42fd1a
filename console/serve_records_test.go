package console

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/testenv/queuewatch"
)

// withServe returns c with a stand-in for serve, which records the queues of its brokers whenever a page asks for a poll.
func withServe(c Config) Config {
	var polls []func(context.Context, time.Duration)
	for _, b := range c.Brokers {
		polls = append(polls, queuewatch.Recorder(c.Store, b.Name, b.Driver, b.Queues...))
	}
	c.PollQueues = func(ctx context.Context, maxAge time.Duration) {
		for _, poll := range polls {
			poll(ctx, maxAge)
		}
	}
	return c
}

type countingBroker struct {
	*membroker.Broker
	questions atomic.Int64
}

func (b *countingBroker) Depth(context.Context, string) (broker.Depth, error) {
	b.questions.Add(1)
	return broker.Depth{Consumers: 1, Messages: 99}, nil
}

func TestPagesShowWhatServeHasRecordedAndAskNoBroker(t *testing.T) {
	t.Parallel()
	b := &countingBroker{Broker: membroker.New()}
	defer func() { _ = b.Close() }()
	c := newConfig(t, Broker{Name: "main", Driver: b, Queues: []string{"shipping"}})
	h, err := Handler(c)
	if err != nil {
		t.Fatal(err)
	}
	page := func(path string) string { return doRequest(h, "reader", http.MethodGet, path).Body.String() }
	if got := page("api/v1/queues"); !strings.Contains(got, `"consumers":-1,"ready":-1`) || !strings.Contains(page(""), "The state of shipping is unknown") {
		t.Errorf("before a poll: %s", got)
	}

	seen := incident.Queue{Source: incident.Source{Broker: "main", Queue: "shipping"}, Ready: 7, Consumers: 2, Every: time.Hour}
	if err := c.Store.SourceQueues().Record(t.Context(), incident.Survey{Queues: []incident.Queue{seen}}); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"", "queues", "outages", "events", "queue?broker=main&queue=shipping"} {
		page(path)
	}
	if got := page("api/v1/queues"); !strings.Contains(got, `"consumers":2,"ready":7`) || b.questions.Load() > 0 {
		t.Errorf("after %d questions to the broker: %s", b.questions.Load(), got)
	}
}

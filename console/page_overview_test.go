package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// A service that is down leaves no failures, and its queue may not be among the few that the overview lists.
func TestTheOverviewNamesAQueueThatNobodyConsumes(t *testing.T) {
	t.Parallel()
	b, queues := membroker.New(), strings.Fields("a b c d e f g h shipping")
	t.Cleanup(func() { _ = b.Close() })
	for _, name := range queues {
		b.DeclareQueue(name)
	}
	for range 3 {
		if err := b.Publish(t.Context(), broker.Target{Queue: "shipping"}, &broker.Message{}); err != nil {
			t.Fatal(err)
		}
	}
	h := newHandler(t, Broker{Name: "main", Driver: b, Queues: queues})
	page := func(who, path string) string { return doRequest(h, who, http.MethodGet, path).Body.String() }
	testenv.Eventually(t, time.Minute, "the broker's numbers", func() bool { return strings.Contains(page("reader", "outages"), "watches 9 queues") })
	for _, want := range []string{"<title>Nobody consumes shipping", "<h1>Nobody consumes shipping, and 3 messages wait in it", "<b>3</b>", "Check the consumer of shipping"} {
		if !strings.Contains(page("reader", ""), want) {
			t.Errorf("the overview does not say %q", want)
		}
	}
	if strings.Contains(page("operator of some queues", ""), "shipping") {
		t.Error("the overview names somebody else's queue")
	}
}

package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// A service that is down leaves no failures, and its queue may not be among the few that the overview lists.
func TestTheOverviewNamesAQueueThatNobodyConsumes(t *testing.T) {
	t.Parallel()
	c := newConfig(t)
	var poll incident.Survey
	for _, name := range strings.Fields("shipping a b c d e f g h") {
		poll.Queues = append(poll.Queues, incident.Queue{Source: incident.Source{Broker: "main", Queue: name}, MaxWait: time.Second})
	}
	poll.Queues[0].Ready = 3
	h, err := Handler(c)
	if err != nil {
		t.Fatal(err)
	}
	page := func(who, path string) string { return doRequest(h, who, http.MethodGet, path).Body.String() }
	testenv.Eventually(t, time.Minute, "the wait is too long", func() bool {
		return c.Store.SourceQueues().Record(t.Context(), poll) == nil && strings.Contains(page("reader", "api/v1/queues"), `"due":true`)
	})
	for _, want := range []string{"<title>Nobody consumes shipping", "<h1>Nobody consumes shipping, and 3 messages wait in it", "<b>3</b>", "Start the service that consumes it"} {
		if !strings.Contains(page("reader", ""), want) {
			t.Errorf("the overview does not say %q", want)
		}
	}
	if strings.Contains(page("operator of some queues", ""), "shipping") {
		t.Error("the overview names somebody else's queue")
	}
}

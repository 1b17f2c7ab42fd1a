//go:build slow

package console

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	queueinfo "github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// badRelease has parked some of a queue's orders for a quarter of an hour, after the release before it had none fail.
type badRelease struct {
	replica queuestate.Replica
	orders  []*broker.Stored
}

var billing = incident.Source{Broker: "main", Queue: "orders.billing"}

// workUntil adds the minute that ends at a time.
func (r *badRelease) workUntil(at time.Time, minute int64) {
	c := &r.replica.Consumer
	c.RecentDone = 300 + minute + minute*minute*7%53
	c.Release = "1.42.4"
	if minute > 45 {
		c.Release = "1.43.0"
		c.RecentFailed = c.RecentDone / 5
		c.RecentDone -= c.RecentFailed
	}
	c.Done += c.RecentDone
	c.Failed += c.RecentFailed
	r.replica.At = at
	for range c.RecentFailed {
		n := len(r.orders)
		body := fmt.Sprintf(`{"order":%d,"card":"4111 1111 1111 %04d","country":"CH","customer":%d,"total":%d.90}`, 700000+n, n, 5100+n*37%811, 19+n*13%170)
		m := parked(billing.Queue, fmt.Sprintf(taxTrace, 700000+n), body)
		m.Capture.FirstFailedAt = at
		m.Capture.FailedAt = at
		m.Capture.Origin.Key = billing.Queue
		m.Message.Origin = m.Capture.Origin
		delete(m.Message.Headers, "tenant")
		r.orders = append(r.orders, m)
	}
}

func (r *badRelease) lookAt(q *queuestate.Queue, minute int64, at time.Time) queuestate.Point {
	r.workUntil(at, minute)
	q.Replicas = []queuestate.Replica{r.replica}
	totals := &flow.Sample{Finished: optional.Counted(r.replica.Done + r.replica.Failed)}
	seen := incident.Queue{Source: billing, Consumers: 1, Ready: 3 + minute%9, Every: time.Minute, Totals: totals, HeldFailed: &queueinfo.FailedCount{}}
	seen.DeadLetters.Complete = true
	return q.Observe(seen, int64(len(r.orders)), at)
}

// With -shots this takes the README's picture.
func TestAFailingQueuesPageShowsTheBug(t *testing.T) {
	t.Parallel()
	w := newWatchingEnv(t)
	must(t, w.store.SetPolicy(t.Context(), cards, failures.Act{By: "the test"}))
	b := w.signIn("anna")
	r := &badRelease{replica: queuestate.Replica{Source: billing}}
	r.replica.Instance = "b7"
	r.replica.Condition = string(condition.Well)
	w.storeHours(map[string]pastLook{billing.Queue: r.lookAt})
	w.put(r.orders...)
	r.replica.At = time.Now().Add(time.Hour) // so that it does not fall silent during the test
	must(t, w.store.SourceQueues().SaveReplicas(t.Context(), []queuestate.Replica{r.replica}, true))

	b.open(billing.Link())
	b.awaitText("orders.billing: 1,105 messages failed", "in release 1.43.0", "TaxError: no rate for order #",
		"tax.py:42 tax_for", "body.country: CH", `"card": "(hidden)"`, "Release 1.43.0 at")
	b.until(`document.querySelectorAll(".plot g").length >= 55 && document.querySelectorAll(".plot .failed").length >= 14`)
	b.until(`document.querySelector(".plot svg").getBoundingClientRect().bottom < innerHeight`)
	b.screenshot("failing-queue")
	b.checkEachLook()
	b.click("Replay 1,105…")
	b.awaitText("Replay 1,105 messages to orders.billing?")
	b.screenshot("question")
	w.as("rita").want(http.StatusOK, "GET "+billing.Link(), "tax_for", "!country", "!Replay ")
}

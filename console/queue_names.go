package console

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
)

// On some brokers one queue has several spellings. On SQS, for example, shop/orders means the queue shop-orders. A
// grant, a team or a request may use any of them. The command holdfast serve asks the brokers what each means, and
// keeps the answers in the store, from which the console reads them.

// reuseSpellingsFor is how long the spellings are cached, which saves most requests a transaction. Serve itself takes a
// few seconds to find those of a new queue.
const reuseSpellingsFor = 5 * time.Second

// loadedSpellings is the result of the console's last read of the spellings.
type loadedSpellings struct {
	table resolve.Table
	at    time.Time
}

// queueSpellings returns the spellings of the queues, which stay the same throughout a request.
func (rc *requestContext) queueSpellings() resolve.Table {
	if rc.names == nil {
		rc.names = new(rc.loadSpellings())
	}
	return *rc.names
}

// loadSpellings returns the cached spellings, or reads them again. While the store does not answer, it returns the last
// result, so that grants and teams keep their queues. If there is none, it returns a table without spellings.
func (rc *requestContext) loadSpellings() resolve.Table {
	last := rc.cachedSpellings.Load()
	if last != nil && time.Since(last.at) < reuseSpellingsFor {
		return last.table
	}
	table, err := spellings.Load(rc.ctx, rc.Store)
	for _, b := range rc.Brokers { // a page may come before serve has stored this, and must not go to the wrong team
		table[b.Name], _ = table.Updated(b.Name, b.Driver)
	}
	if err == nil {
		rc.cachedSpellings.Store(&loadedSpellings{table: table, at: time.Now()})
	} else if last != nil {
		return last.table
	}
	return table
}

// teamOf returns the team that owns a queue, or "".
func (rc *requestContext) teamOf(broker, queue string) string {
	return rc.teams.Of(rc.queueSpellings(), broker, queue)
}

// normalizeQueueParam replaces the parameter "queue" by the store's own name for that source queue, so that handlers
// need not know its spellings.
func (rc *requestContext) normalizeQueueParam(r route) {
	// This route names a failure queue, which the store knows only as serve's configuration spells it.
	namesFailureQueue := r.path == "drained"
	form := rc.params.form
	// A route without the parameter "broker" cannot say on which broker to resolve the name.
	if namesFailureQueue || !slices.Contains(r.params, "broker") || len(form["queue"]) != 1 {
		return
	}
	form.Set("queue", rc.queueSpellings().Queue(form.Get("broker"), form.Get("queue")))
}

package console

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
)

// reuseNamesFor spares most requests a transaction. Serve itself takes a few seconds to find a new queue's spellings.
const reuseNamesFor = 5 * time.Second

// loadedNames is the result of the console's last read of the spellings.
type loadedNames struct {
	table resolve.Table
	at    time.Time
}

// queueNames returns the spellings of the queues, which stay the same throughout a request.
func (rc *requestContext) queueNames() resolve.Table {
	if rc.names == nil {
		rc.names = new(rc.loadQueueNames())
	}
	return *rc.names
}

// loadQueueNames returns the last result while the store does not answer, so that grants and teams stay as they were.
func (rc *requestContext) loadQueueNames() resolve.Table {
	last := rc.lastNames.Load()
	if last != nil && time.Since(last.at) < reuseNamesFor {
		return last.table
	}
	table, err := spellings.Load(rc.ctx, rc.Store)
	if err == nil {
		rc.lastNames.Store(&loadedNames{table: table, at: time.Now()})
	} else if last != nil {
		return last.table
	}
	return table
}

// teamOf reads the spellings only if a team's filter has an exact name.
func (rc *requestContext) teamOf(broker, queue string) string {
	if len(rc.teams.ExactNames()) == 0 {
		return rc.teams.Of(nil, broker, queue)
	}
	return rc.teams.Of(rc.queueNames(), broker, queue)
}

// resolveQueueParam lets a request name a source queue in any spelling.
func (rc *requestContext) resolveQueueParam(r route) {
	// This route names a drained queue, which the store knows as the file of serve spells it.
	namesPlace := r.path == "drained"
	form := rc.params.form
	if namesPlace || !slices.Contains(r.params, "broker") || len(form["queue"]) != 1 {
		return
	}
	form.Set("queue", rc.queueNames().Queue(form.Get("broker"), form.Get("queue")))
}

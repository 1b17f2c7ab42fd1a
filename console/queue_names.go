package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
)

// queueNames returns the spellings of the queues, and reads them once for each request. While the store does not
// answer, those of an earlier request keep grants and teams as they were.
func (rc *requestContext) queueNames() resolve.Table {
	if rc.names != nil {
		return *rc.names
	}
	names, err := spellings.Load(rc.ctx, rc.Store)
	if err == nil {
		rc.lastNames.Store(&names)
	} else if last := rc.lastNames.Load(); last != nil {
		names = *last
	}
	rc.names = &names
	return names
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

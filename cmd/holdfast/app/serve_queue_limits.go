package app

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// limitsLifetime is how long the limits of a queue that can be paused, such as its TTL, are reused. They decide
	// whether a pause is safe.
	limitsLifetime = time.Minute

	// alarmLimitsLifetime is the same for a queue that may raise an alarm. Its limits only add a sentence to the alarm.
	alarmLimitsLifetime = 10 * time.Minute
)

// addLimits looks up the limits, such as a TTL, of the queues that can be paused or may raise an alarm. They are
// stored, so that a command with only the database can tell whether a pause would lose messages, and an alarm can say
// what the broker will delete.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, stored storedQueues, look console.Look) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	listed := listedQueues(look)
	maps.DeleteFunc(w.limitsAt, func(name string, at time.Time) bool {
		lifetime := alarmLimitsLifetime
		if slices.Contains(stored.controlled, name) {
			lifetime = min(lifetime, max(limitsLifetime, w.holdInterval)) // holdInterval is long where requests cost money
		}
		return time.Since(at) > lifetime
	})
	for i, q := range all {
		// A lookup counts as a use, and would keep a queue with x-expires from expiring.
		wouldBeKeptAlive := listed[q.Queue] != nil && expires(listed[q.Queue])
		wantedForAlarm := slices.Contains(stored.unwell, q.Queue) && q.Ready != incident.Unknown && !wouldBeKeptAlive
		wanted := slices.Contains(stored.controlled, q.Queue) || wantedForAlarm
		_, isCached := w.limitsAt[q.Queue]
		if isCached || q.Trouble == incident.Unreachable || !wanted {
			continue
		}
		limits := queues.GatherForPause(ctx, w.Driver, w.Rules, q.Queue)
		if ctx.Err() != nil {
			return
		}
		all[i].Limits = limits
		w.limitsAt[q.Queue] = time.Now()
	}
}

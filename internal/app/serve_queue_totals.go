package app

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/topology"
)

// maxTotalsAge is how old the doctor's snapshot may be. Older counters would hide a hang.
const maxTotalsAge = 90 * time.Second

// addTotals leaves them out after an error. The queue is then judged by its backlog.
func (w *queueWatch) addTotals(ctx context.Context, q *incident.Queue, look console.Look, listed map[string]*optional.Totals) {
	if q.Ready == incident.Unknown {
		return
	}
	if totals := listed[q.Queue]; totals != nil {
		q.Totals = totals
		q.TotalsAge = time.Since(look.Facts.RabbitMQ.AskedAt)
	}
	if counter, can := w.Driver.(optional.TotalsCounter); can {
		if totals, err := counter.Totals(ctx, q.Queue); err == nil {
			q.Totals = &totals
		}
	}
}

// rabbitMQTotals reads the doctor's last snapshot, and so costs the broker nothing.
func rabbitMQTotals(look console.Look, listed map[string]*management.Queue) map[string]*optional.Totals {
	if len(listed) == 0 || time.Since(look.Facts.RabbitMQ.AskedAt) > maxTotalsAge {
		return nil
	}
	all := map[string]*optional.Totals{}
	for name, q := range listed {
		if t := q.Totals; !q.Brief {
			all[name] = &optional.Totals{Finished: t.Finished(), Delivered: t.Delivered + t.Automatic, Redelivered: t.Redelivered, Unsettled: q.Unacked}
		}
	}
	for _, q := range listed {
		if source := all[returnsTo(look.Facts, q)]; source != nil {
			source.Aside += q.Messages
			if !q.Brief {
				source.Copies += q.Totals.Published
			}
		}
	}
	return all
}

// returnsTo returns the source of a delay or hold queue, or "".
func returnsTo(facts *doctor.Facts, q *management.Queue) string {
	switch facts.RoleOf(q) {
	case doctor.RoleHold:
		return strings.TrimSuffix(q.Name, topology.Hold(""))
	case doctor.RoleRung:
		_, delayAndSource, _ := strings.Cut(q.Name, ".retry.")
		_, source, _ := strings.Cut(delayAndSource, ".")
		return source
	default:
		return ""
	}
}

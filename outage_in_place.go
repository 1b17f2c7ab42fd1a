package holdfast

// In an outage, messages can wait in their handler's slot. So they keep their order, and go on as soon as it is over.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// shortOutage is how long an ordered message waits for a probe before the consumer halts. That covers a failover, and a service
// that starts later than its sidecar.
const shortOutage = 2 * time.Minute

// beginOutageWait shows in the condition that j waits, until it is settled.
func (j *job) beginOutageWait() {
	if !j.waitsForOutage {
		j.waitsForOutage = true
		j.rememberCause()
		j.session.consumer.withCondition((*condition.Machine).BeginWait)
	}
}

func (j *job) endOutageWait() {
	if j.waitsForOutage {
		j.waitsForOutage = false
		j.session.consumer.withCondition(func(m *condition.Machine, _ time.Time) { m.EndWait() })
	}
}

// waitsThroughFailover reports whether the message keeps its position instead of a hold. A strict order has early runs for that.
func (j *job) waitsThroughFailover(r handlerResult) bool {
	c := j.session.consumer
	if r.hint != handlercall.Outage || c.cfg.StrictOrder || j.input.stopping || j.input.outOfTime {
		return false
	}
	if c.halted() && j.input.brokerCounts { // going back would cost it an attempt
		return false
	}
	e := condition.OutageError{Key: j.key, Ordered: j.isOrdered()}
	if j.hadTurn() || j.input.lap > 0 {
		e.RefusedAt = j.lastFailedAt()
	}
	return askCondition(c, func(m *condition.Machine, now time.Time) bool { return m.MayRetryInPlace(e, now) })
}

// isOrdered reports whether OrderBy or the broker's own key gives the message a position.
func (j *job) isOrdered() bool {
	byBroker := j.session.caps.Order == broker.OrderKey && j.delivery.Message().OrderingKey != ""
	return byBroker || j.session.consumer.cfg.OrderBy != nil
}

// outlastsOutage reports whether the dependency was down, and has come back while the job kept its key.
func (j *job) outlastsOutage(ready func(context.Context) error) bool {
	c := j.session.consumer
	if !j.isOrdered() || c.cfg.StrictOrder || j.input.try >= freeTries {
		return false
	}
	ctx, cancel := context.WithTimeout(j.session.stopCtx, shortOutage)
	defer cancel()
	for probes := 0; !c.halted(); probes++ {
		if dependencyIsUp(ctx, ready) {
			return probes > 0
		}
		j.beginOutageWait()
		if !wait.Sleep(ctx, outageProbeWait) {
			break
		}
		if j.lostPartition() {
			return true // the next try finds that out, too
		}
	}
	return false
}

// lostPartition reports whether the message has gone back, because a rebalance moves its partition. Call it between two tries:
// the rebalance would wait for the whole outage, and then the message could run in two places.
func (j *job) lostPartition() bool {
	_, owns := j.session.driver.(optional.Member)
	return owns && j.waitsForOutage && j.delivery.Lapsed()
}

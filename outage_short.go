package holdfast

// During a short outage, messages wait in their handler's slot. So they keep their order, and go on as soon as it is over.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// shortOutage is how long an ordered message waits for a dependency before it gives up its position. That covers a service
	// that starts later than its sidecar.
	shortOutage = time.Minute
)

// beginOutageWait shows in the health and in the log that j waits, until it is settled.
func (j *job) beginOutageWait(text string) {
	if j.waitsForOutage {
		return
	}
	c := j.session.consumer
	j.waitsForOutage = true
	c.withCondition((*condition.Machine).BeginWait)
	if ok, _ := c.orderWarnings.allow(time.Now()); ok {
		c.emit(Event{Kind: EventWarning, Err: j.redactError(j.cause), Text: text})
	}
}

func (j *job) endOutageWait() {
	if j.waitsForOutage {
		j.waitsForOutage = false
		j.session.consumer.withCondition(func(m *condition.Machine, _ time.Time) { m.EndWait(j.cause == nil) })
	}
}

// retriesThroughFailover reports whether the handler should be called again instead of a hold. A strict order has early runs for that.
func (j *job) retriesThroughFailover(r handlerResult) bool {
	c := j.session.consumer
	if r.hint != handlercall.Outage || c.cfg.StrictOrder || j.input.stopping || j.input.outOfTime || c.halted() {
		return false
	}
	if !askCondition(c, (*condition.Machine).MayRetryInPlace) {
		return false
	}
	j.beginOutageWait("a dependency seems to be down: messages are tried again for up to 30 s, and then held")
	return true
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
		j.beginOutageWait("a dependency is down: messages wait here for up to a minute, to keep their order")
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

package holdfast

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// setCause records the handler's error, and whether the message ran in a batch with others.
func (j *job) setCause(err error) {
	j.cause = err
	j.shared, _ = err.(*batching.SharedError) //nolint:errorlint // the methods of a handler's error may panic
	if j.shared != nil {
		j.cause = j.shared.Err
	}
}

// mustRunAlone reports whether a failure in a batch needs a call of its own before d is carried out. Messages that fail
// together come back together, so a second such failure needs one too.
func (j *job) mustRunAlone(r handlerResult, d decision) bool {
	switch {
	case j.shared == nil, j.alone:
		return false
	case d.fate == broker.FatePark:
		return true
	case r.hint == handlercall.OneMessage: // after one failed statement, the rest of a transaction fails too
		return true
	case j.shared.SingledOut, r.kind == kindAwait, r.hint == handlercall.Outage:
		return false
	}
	failedBefore := j.input.attempt > 1 || j.input.lap > 0 || j.hadTurn() || j.isEarlyRun()
	return failedBefore && (d.fate == broker.FateDelay || d.fate == broker.FateHold)
}

// batchMustHurry reports whether a batch would wait in vain, or keep later messages of its keys waiting.
func (c *Consumer) batchMustHurry() bool {
	s := c.session.Load()
	if s == nil {
		return false
	}
	if keyed, ok := s.driver.(optional.KeyOrderer); ok && keyed.HoldsBack() {
		return true
	}
	if s.stopCtx.Err() != nil || c.status.snapshot().OneAtATime || c.counts.snapshot().InFlight >= int64(s.maxUnsettled()) {
		return true
	}
	return c.keys.hasWaiting() || s.strict.hasWaiting()
}

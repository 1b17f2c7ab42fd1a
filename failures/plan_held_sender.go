package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section sends the held messages of a plan. Any of them may have left its hold queue by itself, so a batch does
// not name its messages. It is one scan of the queue, which takes the first ones whose digests the plan has. Nothing is
// reserved: after a crash, the queue itself shows which are still to send.
//
// The steps are [planExecutor.nextHeldBatch], [batchPublisher.sendHeld] and [heldView.settle].

// heldBacklog is the held messages that a plan has yet to send to one target. An executor keeps it from batch to batch.
type heldBacklog struct {
	target  int                    // an index into the plan's Targets
	numbers map[heldDigest][]int64 // of the items; equal messages share a digest
	counted triage.Counted         // how many messages have each digest, in the form that a scan needs
	count   int                    // how many are left; at 0, the executor loads the next backlog
}

// loadBacklog returns the backlog of the target to which the next held message goes.
func (p heldView) loadBacklog(t *tx) *heldBacklog {
	b := &heldBacklog{numbers: map[heldDigest][]int64{}, counted: triage.Counted{}}
	for i, it := range p.items(t, `state = $2`, string(Waiting)) {
		if i == 0 {
			b.target = it.target
		}
		if it.target == b.target {
			b.numbers[it.digest] = append(b.numbers[it.digest], it.number)
			b.counted[it.digest]++
			b.count++
		}
	}
	return b
}

// heldBatch is one scan of a hold queue.
type heldBatch struct {
	*heldBacklog
	limit int     // the most messages to take
	rate  float64 // as in [Request]

	mu         sync.Mutex
	picked     map[heldDigest][]int64 // the numbers that were handed to the driver, and not reported as refused or failed
	lastPicked int64
	outcomes   map[int64]error // by number, complete once the batch is done; nil is a confirm

	// restOutcome is set if the scan has ended before its limit. It is the outcome of the rest of the backlog, which
	// the scan has not found.
	restOutcome error

	scanErr error // why the scan has failed
}

var errLeftHold = errors.New("it has left its hold")

// nextHeldBatch returns the next scan, or nil if the plan has to wait. It also returns the time until the executor's
// next step.
func (e *planExecutor) nextHeldBatch(t *tx, p *planRecord) (*reservedBatch, time.Duration) {
	allowed := min(p.trial().allowance(), scanSize(p)) // a trial lets only a few messages go at first
	if len(e.inFlight) > 0 || allowed <= 0 {
		return nil, pollInterval
	}
	if wait := e.limiter.Delay(p.Rate); wait > 0 {
		return nil, min(wait, pollInterval)
	}
	if p.Rate > 0 { // a scan hides messages from their consumer, so it takes only about a second's worth
		allowed = min(allowed, max(1, int64(p.Rate)))
	}
	if e.held == nil || e.held.count == 0 {
		e.held = p.held().loadBacklog(t)
	}
	p.Trial.addTarget(e.held.target)
	e.limiter.Take(int(allowed), p.Rate, pollInterval)
	next := &reservedBatch{done: make(chan struct{}), held: &heldBatch{heldBacklog: e.held, limit: int(allowed), rate: p.Rate}}
	e.inFlight = append(e.inFlight, next)
	return next, pollInterval
}

// sendHeld scans a hold queue, and returns messages of the backlog to their source queue. It records the results in b.
func (bp *batchPublisher) sendHeld(ctx context.Context, b *heldBatch) {
	b.picked = map[heldDigest][]int64{}
	b.outcomes = map[int64]error{}
	b.scanErr = bp.db.read(ctx, "reading the policy", func(t *tx) error {
		bp.loadRules(t)
		return nil
	})
	target := bp.Targets[b.target]
	driver, readsHolds := bp.brokers[target.Broker].unwrapped().(holdDriver)
	if !readsHolds {
		b.scanErr = errorf(broker.ErrUnsupported, "this server cannot read the holds of %s", target.Broker)
	}
	if b.scanErr != nil {
		return
	}
	checker := bp.heldChecker(target.Broker)
	options := bp.heldOptions(target.Queue)
	options.Limit = b.limit
	options.Rate = b.rate
	options.Refused = func(r triage.Refusal) { b.recordFailure(r.Message, refusal(r.Why)) }
	options.Failed = b.recordFailure
	// Veto is called before each copy is sent, so it is also the place to pick the item, and to add its replay id.
	options.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		if bp.halted.Load() {
			return "", errUnsent
		}
		if !checker.TakesHeld(m) { // the policy may have changed since the preview
			return "it matches sensitive_keys now, or its handler has asked for the wait", nil
		}
		number := b.pick(m)
		a.Stamp[broker.HeaderReplayID] = replayID{bp.ID, bp.Secret, -number}.String()
		bp.sender.askForOutcome(ctx, bp, target.Broker, a)
		return "", nil
	}
	hold := contents.Hold{Queue: driver.HoldPlace(target.Queue), Source: target.Queue, Taken: b.counted, Count: b.count}
	result, err := checker.ReplayHeld(ctx, contents.HoldsOf(driver), hold, options)
	b.finish(result, err)
}

// heldChecker returns a checker for one scan. It does not refuse because copies fail again, since the plan's trial
// decides that.
func (bp *batchPublisher) heldChecker(brokerName string) *moves.Checker {
	c := bp.checker(brokerName).Config
	c.Move.Accepted = append(slices.Clone(c.Move.Accepted), queues.FailingAgain)
	c.Secrets = bp.secrets
	c.Stored = false // the messages are on the broker
	c.Yes = true     // a person has started the plan
	return moves.New(c)
}

// pick assigns an item to a message that the scan is about to send, and returns the item's number.
func (b *heldBatch) pick(m *broker.Stored) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	digest := digestOfHeld(m)
	number := b.takeNumber(digest)
	b.picked[digest] = append(b.picked[digest], number)
	b.lastPicked = number
	return number
}

// takeNumber takes an item with this digest out of the backlog. There is one, because a scan passes on only as many
// equal messages as counted has.
func (b *heldBatch) takeNumber(digest heldDigest) int64 {
	number := b.numbers[digest][0]
	b.numbers[digest] = b.numbers[digest][1:]
	b.count--
	return number
}

// recordFailure records why a message stays in its hold queue. It may have been refused before it was picked.
func (b *heldBatch) recordFailure(m *broker.Stored, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	digest := digestOfHeld(m)
	if picked := b.picked[digest]; len(picked) > 0 {
		b.outcomes[picked[len(picked)-1]] = err
		b.picked[digest] = picked[:len(picked)-1]
	} else if len(b.numbers[digest]) > 0 {
		number := b.takeNumber(digest)
		b.outcomes[number] = err
	}
}

// finish derives the outcomes of the picked messages, and of the rest, from the result of the scan.
func (b *heldBatch) finish(result triage.Outcome, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	picked := slices.Concat(slices.Collect(maps.Values(b.picked))...)
	if _, refused := errors.AsType[*moves.RefusedError](err); refused {
		// The checker has refused the whole replay. It judges a message after Veto has picked it, so the last picked
		// message was not sent.
		picked = slices.DeleteFunc(picked, func(number int64) bool { return number == b.lastPicked })
	}
	var pickedOutcome error
	if result.Moved != len(picked) { // the driver does not say which have moved, so all are in doubt
		pickedOutcome = errorf(broker.ErrUnknown, "%d of %d have left their hold: %v", result.Moved, len(picked), err)
	}
	for _, number := range picked {
		b.outcomes[number] = pickedOutcome
	}
	switch {
	case errors.Is(err, broker.ErrMissing) && len(picked) == 0:
		b.restOutcome = errLeftHold
	case err != nil:
		b.scanErr = err
	case result.Moved+result.Failed >= b.limit: // the next scan looks for the rest
	case result.Incomplete != "":
		b.restOutcome = refusal("it comes back when its hold ends: " + result.Incomplete)
	default:
		b.restOutcome = errLeftHold
	}
	if b.restOutcome != nil {
		b.count = 0
	}
}

// settle records the outcomes of a batch. If some messages have to be tried again, it returns why.
func (p heldView) settle(t *tx, b *heldBatch) (retryErr error) {
	retryErr = b.scanErr
	waiting := p.items(t, `state = $2 AND number = ANY($3)`, string(Waiting), slices.Collect(maps.Keys(b.outcomes)))
	if b.restOutcome != nil { // the whole backlog has an outcome now
		waiting = p.items(t, `state = $2 AND target = $3`, string(Waiting), b.target)
	}
	changes := map[State][]heldItem{}
	for _, it := range waiting { // this lacks the items that a consumer's report has changed already
		err, tried := b.outcomes[it.number]
		if !tried {
			err = b.restOutcome
		}
		to := p.recordSend(t, err)
		if to != Waiting {
			changes[to] = append(changes[to], it)
		} else {
			retryErr = cmp.Or(retryErr, err)
		}
	}
	for to, items := range changes {
		p.change(t, items, to)
	}
	if refused, is := errors.AsType[*moves.RefusedError](retryErr); is && p.Stage.Active() {
		p.enterStage(t, Stopped, systemActf("%s", refused.String()), "stopped")
	}
	return retryErr
}

// recordSend returns the state of a held item whose send had this outcome. [Waiting] means that it must be tried again.
// If the item is skipped, recordSend counts that in the plan, and a failed publish also in the trial.
func (p heldView) recordSend(t *tx, err error) State {
	switch {
	case err == nil:
		return Sent
	case errors.Is(err, errLeftHold):
		return heldGone
	case errors.Is(err, broker.ErrUnknown): // it is not sent again: if it is still held, it comes back by itself
		return heldInDoubt
	case mayWorkLater(err):
		return Waiting
	case !isRefusal(err):
		p.Trial.recordUnsent(t.Now, err)
	}
	countText(&p.Skipped, sanitize(err.Error(), maxLine))
	return heldSkipped
}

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
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// A batch of held messages names none: a scan takes the first ones that the plan has, because any may have left. Nothing
// is reserved. After a crash, the hold itself shows which are still to send.

// heldBacklog is the held messages that a plan has yet to send to one target. One lease keeps it across batches.
type heldBacklog struct {
	target  int
	numbers map[heldDigest][]int64
	counted triage.Counted
	count   int
}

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

// heldBatch is one scan of a hold.
type heldBatch struct {
	*heldBacklog
	limit int
	rate  float64

	mu       sync.Mutex
	picked   map[heldDigest][]int64 // handed to the driver, and not reported as refused or failed
	last     int64                  // the latest of those
	outcomes map[int64]error        // by number, once the batch is done

	// rest is set if the scan has found all that it could. It is the outcome of the remaining messages.
	rest    error
	trouble error
}

var errLeftHold = errors.New("it has left its hold")

// nextHeldBatch returns nil and the time until the next step, if the plan has to wait.
func (e *planExecutor) nextHeldBatch(t *tx, p *planRecord) (*reservedBatch, time.Duration) {
	allowed := min(p.trial().allowance(), scanSize(p))
	if len(e.inFlight) > 0 || allowed <= 0 {
		return nil, pollInterval
	}
	if wait := e.limiter.Delay(p.Rate); wait > 0 {
		return nil, min(wait, pollInterval)
	}
	if p.Rate > 0 { // a scan hides messages from their consumer, so it lasts about a second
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

func (bp *batchPublisher) sendHeld(ctx context.Context, b *heldBatch) {
	b.picked = map[heldDigest][]int64{}
	b.outcomes = map[int64]error{}
	b.trouble = bp.db.read(ctx, "reading the policy", func(t *tx) error {
		bp.loadRules(t)
		return nil
	})
	target := bp.Targets[b.target]
	driver, can := bp.brokers[target.Broker].unwrapped().(holdDriver)
	if !can {
		b.trouble = errorf(broker.ErrUnsupported, "this server cannot read the holds of %s", target.Broker)
	}
	if b.trouble != nil {
		return
	}
	checker := bp.heldChecker(target.Broker)
	o := bp.heldOptions(target.Queue)
	o.Limit = b.limit
	o.Rate = b.rate
	o.Refused = func(r triage.Refusal) { b.recordFailure(r.Message, refusal(r.Why)) }
	o.Failed = b.recordFailure
	o.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		if bp.halted.Load() {
			return "", errUnsent
		}
		if !checker.TakesHeld(m) { // the policy may have changed since the preview
			return "it matches sensitive_keys now, or its handler has asked for the wait", nil
		}
		a.Stamp[broker.HeaderReplayID] = replayID{bp.ID, bp.Secret, -b.pick(m)}.String()
		bp.sender.askForOutcome(ctx, bp, target.Broker, a)
		return "", nil
	}
	hold := contents.Hold{Queue: driver.HoldPlace(target.Queue), Source: target.Queue, Taken: b.counted, Count: b.count}
	b.finish(checker.ReplayHeld(ctx, contents.HoldsOf(driver), hold, o))
}

// heldChecker leaves it to the trial to notice copies that fail again.
func (bp *batchPublisher) heldChecker(brokerName string) *moves.Checker {
	c := bp.checker(brokerName).Config
	c.Move.Accepted = append(slices.Clone(c.Move.Accepted), queues.FailingAgain)
	c.Secrets = bp.secrets
	c.Stored = false
	c.Yes = true
	return moves.New(c)
}

// pick returns the number of a message that the scan has taken.
func (b *heldBatch) pick(m *broker.Stored) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	digest := digestOfHeld(m)
	number := b.takeNumber(digest)
	b.picked[digest] = append(b.picked[digest], number)
	b.last = number
	return number
}

// takeNumber finds one, because a scan passes on only the messages that counted has.
func (b *heldBatch) takeNumber(digest heldDigest) int64 {
	number := b.numbers[digest][0]
	b.numbers[digest] = b.numbers[digest][1:]
	b.count--
	return number
}

// recordFailure is for a message that stays in its hold. It may have been refused before it was picked.
func (b *heldBatch) recordFailure(m *broker.Stored, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	digest := digestOfHeld(m)
	if picked := b.picked[digest]; len(picked) > 0 {
		b.outcomes[picked[len(picked)-1]] = err
		b.picked[digest] = picked[:len(picked)-1]
	} else if len(b.numbers[digest]) > 0 {
		b.outcomes[b.takeNumber(digest)] = err
	}
}

func (b *heldBatch) finish(sum triage.Outcome, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	picked := slices.Concat(slices.Collect(maps.Values(b.picked))...)
	if _, refused := errors.AsType[*moves.RefusedError](err); refused { // the checker is asked after a pick
		picked = slices.DeleteFunc(picked, func(number int64) bool { return number == b.last })
	}
	var outcome error
	if sum.Moved != len(picked) { // the driver does not say which
		outcome = errorf(broker.ErrUnknown, "%d of %d have left their hold: %v", sum.Moved, len(picked), err)
	}
	for _, number := range picked {
		b.outcomes[number] = outcome
	}
	switch {
	case errors.Is(err, broker.ErrMissing) && len(picked) == 0:
		b.rest = errLeftHold
	case err != nil:
		b.trouble = err
	case sum.Moved+sum.Failed >= b.limit:
	case sum.Incomplete != "":
		b.rest = refusal("it comes back when its hold ends: " + sum.Incomplete)
	default:
		b.rest = errLeftHold
	}
	if b.rest != nil {
		b.count = 0
	}
}

// settle records the outcomes of a batch. If some messages have to be tried again, it returns why.
func (p heldView) settle(t *tx, b *heldBatch) (trouble error) {
	trouble = b.trouble
	waiting := p.items(t, `state = $2 AND number = ANY($3)`, string(Waiting), slices.Collect(maps.Keys(b.outcomes)))
	if b.rest != nil {
		waiting = p.items(t, `state = $2 AND target = $3`, string(Waiting), b.target)
	}
	changes := map[State][]heldItem{}
	for _, it := range waiting { // an outcome may have been recorded first
		err, tried := b.outcomes[it.number]
		if !tried {
			err = b.rest
		}
		if to := p.stateAfterSend(t, err); to != Waiting {
			changes[to] = append(changes[to], it)
		} else {
			trouble = cmp.Or(trouble, err)
		}
	}
	for to, items := range changes {
		p.change(t, items, to)
	}
	if refused, is := errors.AsType[*moves.RefusedError](trouble); is && p.Stage.Active() {
		p.enterStage(t, Stopped, systemActf("%s", refused.String()), "stopped")
	}
	return trouble
}

func (p heldView) stateAfterSend(t *tx, err error) State {
	_, refused := errors.AsType[refusal](err)
	switch {
	case err == nil:
		return Sent
	case errors.Is(err, errLeftHold):
		return heldGone
	case errors.Is(err, broker.ErrUnknown): // if its copy has not arrived, it comes back by itself
		return heldInDoubt
	case !refused && !broker.OfOne(err), errors.Is(err, broker.ErrPermission): // a person can grant it, and continue
		return Waiting
	case !refused:
		p.Trial.recordUnsent(t.Now, err)
	}
	countText(&p.Skipped, sanitize(err.Error(), maxLine))
	return heldSkipped
}

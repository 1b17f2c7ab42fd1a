package failures

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the state changes that a server makes while it carries out a plan. It reserves messages, sends them,
// and then records the outcomes. Whoever finds reserved messages without a live server knows that exactly these are in
// doubt.

func (p *planRecord) leased(t *tx) bool { return t.Now.Before(p.Until) }

// blockingPlan returns a plan that is sending to one of the same queues. Two at once would double the
// rate that a person has chosen.
func (p *planRecord) blockingPlan(t *tx, open []*planRecord) *planRecord {
	ours := map[[2]string]bool{}
	for _, target := range p.Targets {
		ours[[2]string{target.Broker, target.Queue}] = true
	}
	for _, other := range open {
		shared := slices.ContainsFunc(other.Targets, func(target Target) bool { return ours[[2]string{target.Broker, target.Queue}] })
		if shared && other.ID != p.ID && other.Stage.Active() && other.leased(t) {
			return other
		}
	}
	return nil
}

// inFlightItems returns the reserved items that have no final outcome yet.
func (p *planRecord) inFlightItems(t *tx) []itemWithState {
	items := p.items(t, `seq > $2 AND seq <= $3`, p.Cursor, p.Reserved)
	return slices.DeleteFunc(withStates(t, items), func(it itemWithState) bool { return !p.maySend(it.planItem) || !p.mayTake(it.message) })
}

// takeOver fences off the previous server, and marks what that may have sent.
func (p *planRecord) takeOver(t *tx, server string) {
	if doubtful := p.inFlightItems(t); len(doubtful) > 0 {
		for _, it := range doubtful {
			p.updateItem(t, it.planItem, it.withMark(InDoubt, "its server ended before it could record an outcome"))
		}
		systemActf("%s has left messages in doubt", p.Server).audit(t, Event{Action: "plan taken over", Plan: p.ID, Count: int64(len(doubtful)), Detail: "by " + server})
		p.Doubts++
		if p.Doubts >= maxUnconfirmedLeases && p.Stage.Active() {
			p.enterStage(t, Stopped, systemActf("no outcome was recorded %d times in a row, and each time may have left duplicates: "+
				"check the log of holdfast serve, and that the database has room", p.Doubts), "stopped")
		}
	}
	p.Token = p.Token + 1
	p.Server = server
	p.Reserved = p.Cursor
	p.Trial.resetSilence()
}

// releaseAbandonedPlans ends the cancelled plans whose server has died with messages in flight. A server does that
// too, but a discard and a give-back need none.
func releaseAbandonedPlans(t *tx, by Act) {
	for _, p := range openPlans(t) {
		if p.Stage.Final() && !p.leased(t) {
			p.takeOver(t, by.By)
			p.Server = ""
			p.save(t)
		}
	}
}

// reservedBatch is the messages that are reserved together: those that are due among the numbers after
// one and up to another.
type reservedBatch struct {
	after, upTo int64
	items       []planItem
	outcomes    []error // one for each item, once done is closed
	done        chan struct{}

	held *heldBatch // it has no items then
}

// batchSize weighs speed against the duplicates after a kill. A plan has one in a hundred of its messages in flight,
// but at least 200 and at most 1,000.
func (p *planRecord) batchSize() int {
	return int(min(max(p.Total/100, 200), 1000)) / maxBatchesInFlight
}

// reserve makes a batch of the next items.
func (p *planRecord) reserve(t *tx, items []planItem) *reservedBatch {
	next := &reservedBatch{after: p.Reserved, upTo: p.Last, done: make(chan struct{})}
	if len(items) > 0 {
		next.upTo = items[len(items)-1].seq
	}
	for _, it := range withStates(t, items) {
		switch {
		case !p.maySend(it.planItem) || it.message.plan == p.ID:
		case !p.mayTake(it.message): // a late outcome of an earlier plan
			p.updateItem(t, it.planItem, it.withMark(Skipped, "its state is "+string(it.message.state)))
		default:
			next.items = append(next.items, it.planItem)
			p.Trial.addTarget(it.target)
		}
	}
	p.Reserved = next.upTo
	next.outcomes = make([]error, len(next.items))
	return next
}

// errUnsent is the outcome of a message that nobody has tried to send.
var errUnsent = errors.New("not sent")

// refusal is the outcome of a message that must not be sent any more, as when its time is over.
type refusal string

func (r refusal) Error() string { return string(r) }

// settleBatch records the outcomes of a batch. If some messages have to be tried again, it returns why.
func (p *planRecord) settleBatch(t *tx, done *reservedBatch) (trouble error) {
	outcomes, repeats := make(map[int64]error, len(done.items)), map[int64]bool{}
	for i, it := range done.items {
		outcomes[it.seq] = done.outcomes[i]
		if it.mark == InDoubt {
			repeats[it.seq] = true
		}
	}
	var arrived []messageState
	for _, it := range withStates(t, p.reloadItems(t, done)) {
		err := outcomes[it.seq]
		if err == nil && repeats[it.seq] {
			p.updateItem(t, it.planItem, it.withMark(Repeated, it.note))
		}
		switch {
		case it.message.plan == p.ID: // its outcome was recorded first
		case err == nil:
			arrived = append(arrived, it.message)
		case !p.recordSendFailure(t, it.planItem, err) && (trouble == nil || errors.Is(trouble, errUnsent)):
			trouble = err
		}
	}
	changeState(t, arrived, stateAfterKind[p.Kind], p)
	if trouble == nil && p.Cursor == done.after {
		p.Cursor = done.upTo
		if len(done.items) > 0 || !p.LeaveDoubtful { // passing over messages in doubt is no progress
			p.Doubts = 0
		}
	}
	return trouble
}

// reloadItems returns the items of a batch. Outcomes may have changed those that were in doubt.
func (p *planRecord) reloadItems(t *tx, done *reservedBatch) []planItem {
	if !slices.ContainsFunc(done.items, func(it planItem) bool { return it.mark == InDoubt }) {
		return done.items
	}
	var seqs []int64
	for _, it := range done.items {
		seqs = append(seqs, it.seq)
	}
	return p.itemsAt(t, seqs)
}

// recordSendFailure records that there is no confirm for a message. It reports whether the plan is done with it.
func (p *planRecord) recordSendFailure(t *tx, it planItem, err error) (final bool) {
	_, refused := errors.AsType[refusal](err)
	switch {
	case errors.Is(err, broker.ErrUnknown):
		p.updateItem(t, it, it.withMark(InDoubt, err.Error()))
		return false
	case !refused && !broker.OfOne(err), errors.Is(err, broker.ErrPermission): // a person can grant it, and continue
		return false
	case it.mark != InDoubt: // otherwise its first copy may still have arrived
		p.updateItem(t, it, it.withMark(Skipped, err.Error()))
	}
	if !refused && !oneOf(it.seq, p.Ahead...) {
		p.Trial.recordUnsent(t.Now, err)
		if it.mark == InDoubt { // the outcome of its first copy would count it again
			p.Ahead = append(p.Ahead, it.seq)
		}
	}
	return true
}

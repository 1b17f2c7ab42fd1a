package failures

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// This section has the changes that a server makes to a stored plan while it has the lease on it. The server reserves a
// batch of messages, publishes their copies, and then settles the batch, by recording the broker's confirm or error for
// each.
//
// The plan's messages are settled up to the number Cursor, and reserved from there up to Reserved. If the server dies,
// the next one finds the reservation. So it knows exactly which messages are "in doubt": their copies may or may not
// have arrived.

func (p *planRecord) leased(t *tx) bool { return t.Now.Before(p.Until) }

func (p *planRecord) renewLease(t *tx, lease time.Duration) {
	p.SeenAt = t.Now
	p.Until = t.Now.Add(lease)
}

// blockingPlan returns another plan that is sending to one of the same queues, or nil. Two at once would exceed the
// rate that a person has chosen.
func (p *planRecord) blockingPlan(t *tx, open []*planRecord) *planRecord {
	ownTargets := map[[2]string]bool{}
	for _, target := range p.Targets {
		ownTargets[[2]string{target.Broker, target.Queue}] = true
	}
	for _, other := range open {
		shared := slices.ContainsFunc(other.Targets, func(target Target) bool { return ownTargets[[2]string{target.Broker, target.Queue}] })
		isSending := other.Stage.Active() && other.leased(t)
		if other.ID != p.ID && shared && isSending {
			return other
		}
	}
	return nil
}

// inFlightItems returns the reserved items that are not yet recorded as sent or skipped.
func (p *planRecord) inFlightItems(t *tx) []itemWithState {
	items := p.items(t, `seq > $2 AND seq <= $3`, p.Cursor, p.Reserved)
	return slices.DeleteFunc(withStates(t, items), func(it itemWithState) bool { return !p.maySend(it.planItem) || !p.mayTake(it.message) })
}

// takeOver gives the plan to a server. It fences off the previous one with a new token, and marks the messages that
// were still reserved as [InDoubt].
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
	p.Token++
	p.Server = server
	p.Reserved = p.Cursor
	p.Trial.resetSilence() // the trial must not count the time without a server as time without failures
}

// releaseAbandonedPlans frees the messages of cancelled plans whose server has died with some in flight. A running
// server would do that too, but discards and give-backs work without one, and could otherwise never take these
// messages.
func releaseAbandonedPlans(t *tx, by Act) {
	for _, p := range openPlans(t) {
		if p.Stage.Final() && !p.leased(t) {
			p.takeOver(t, by.By)
			p.Server = ""
			p.save(t)
		}
	}
}

// reservedBatch is the messages that a server reserves, sends and settles together.
type reservedBatch struct {
	after, upTo int64      // it covers the message numbers above after, up to and including upTo
	items       []planItem // those in that range which are to be sent
	outcomes    []error    // one for each item, once done is closed; nil is a confirm
	done        chan struct{}

	held *heldBatch // set instead of items for messages that are held on the broker
}

// batchSize weighs speed against the duplicates that a killed server leaves. A plan has a hundredth of its messages in
// flight, but at least 200 and at most 1,000.
func (p *planRecord) batchSize() int {
	inFlight := min(max(p.Total/100, 200), 1000)
	return int(inFlight) / maxBatchesInFlight
}

// reserve makes a batch of the next items, and moves Reserved to its end. Without items, the batch covers the rest of
// the plan.
func (p *planRecord) reserve(t *tx, items []planItem) *reservedBatch {
	batch := &reservedBatch{after: p.Reserved, upTo: p.Last, done: make(chan struct{})}
	if len(items) > 0 {
		batch.upTo = items[len(items)-1].seq
	}
	for _, it := range withStates(t, items) {
		switch {
		case !p.maySend(it.planItem) || it.message.plan == p.ID: // an earlier lease has dealt with it
		case !p.mayTake(it.message): // a late outcome of an earlier plan has changed its state
			p.updateItem(t, it.planItem, it.withMark(Skipped, "its state is "+string(it.message.state)))
		default:
			batch.items = append(batch.items, it.planItem)
			p.Trial.addTarget(it.target)
		}
	}
	p.Reserved = batch.upTo
	batch.outcomes = make([]error, len(batch.items))
	return batch
}

// errUnsent is the outcome of a message that nobody has tried to send, as when the plan or its server is stopping.
var errUnsent = errors.New("not sent")

// refusal is the outcome of a message that a check does not let through, as when it has expired. The plan skips the
// message, and its trial counts no failure.
type refusal string

func (r refusal) Error() string { return string(r) }

func isRefusal(err error) bool {
	_, is := errors.AsType[refusal](err)
	return is
}

// mayWorkLater reports whether a message that could not be sent should stay in its plan for another try. It should if
// the error would hit other messages too, or is a missing permission, which a person can grant.
func mayWorkLater(err error) bool {
	ofThisMessage := isRefusal(err) || broker.ConcernsOneMessage(err)
	return !ofThisMessage || errors.Is(err, broker.ErrPermission)
}

// settleBatch records the outcomes of a batch, and moves the cursor past it. If some messages have to be tried again,
// the cursor stays, and it returns why.
func (p *planRecord) settleBatch(t *tx, batch *reservedBatch) (retryErr error) {
	outcomes := make(map[int64]error, len(batch.items))
	wasInDoubt := map[int64]bool{}
	for i, it := range batch.items {
		outcomes[it.seq] = batch.outcomes[i]
		if it.mark == InDoubt {
			wasInDoubt[it.seq] = true
		}
	}
	var arrived []messageState
	for _, it := range withStates(t, p.reloadItems(t, batch)) {
		err := outcomes[it.seq]
		if err == nil && wasInDoubt[it.seq] {
			p.updateItem(t, it.planItem, it.withMark(Repeated, it.note))
		}
		switch {
		case it.message.plan == p.ID: // its consumer's report was recorded before the confirm
		case err == nil:
			arrived = append(arrived, it.message)
		default:
			isGivenUp := p.recordSendFailure(t, it.planItem, err)
			// errUnsent only says that the plan is stopping, so a real error replaces it.
			lacksCause := retryErr == nil || errors.Is(retryErr, errUnsent)
			if !isGivenUp && lacksCause {
				retryErr = err
			}
		}
	}
	changeState(t, arrived, stateAfterKind[p.Kind], p)
	if retryErr == nil && p.Cursor == batch.after { // otherwise this batch or an earlier one is incomplete
		p.advancePast(batch)
	}
	return retryErr
}

// advancePast moves the plan's cursor beyond a batch that is complete.
func (p *planRecord) advancePast(batch *reservedBatch) {
	p.Cursor = batch.upTo
	// Progress resets the count of leases that ended in doubt. A batch that only passes over messages in doubt is
	// no progress.
	if len(batch.items) > 0 || !p.LeaveDoubtful {
		p.Doubts = 0
	}
}

// reloadItems returns the items of a batch. It reads them again if some were in doubt, because a report on the earlier
// copy may have removed that mark meanwhile.
func (p *planRecord) reloadItems(t *tx, batch *reservedBatch) []planItem {
	if !slices.ContainsFunc(batch.items, func(it planItem) bool { return it.mark == InDoubt }) {
		return batch.items
	}
	var seqs []int64
	for _, it := range batch.items {
		seqs = append(seqs, it.seq)
	}
	return p.itemsAt(t, seqs)
}

// recordSendFailure records that a message has got err instead of a confirm. It reports whether the plan is done with
// the message. Otherwise the next lease comes to it again.
func (p *planRecord) recordSendFailure(t *tx, it planItem, err error) (isGivenUp bool) {
	switch {
	case errors.Is(err, broker.ErrUnknown):
		p.updateItem(t, it, it.withMark(InDoubt, err.Error()))
		return false
	case mayWorkLater(err):
		return false
	case it.mark != InDoubt: // one in doubt keeps that mark, because its first copy may have arrived
		p.updateItem(t, it, it.withMark(Skipped, err.Error()))
	}
	if !isRefusal(err) && !oneOf(it.seq, p.Ahead...) { // Ahead has the messages that the trial ignores
		p.Trial.recordUnsent(t.Now, err)
		// The trial must now ignore a report on the first copy, or it would count the message twice.
		if it.mark == InDoubt {
			p.Ahead = append(p.Ahead, it.seq)
		}
	}
	return true
}

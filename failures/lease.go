package failures

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file has what a server writes while it carries out a plan. It reserves messages, sends
// them, and then records the outcomes. Whoever finds reserved messages without a live server
// knows that exactly these are in doubt.

func (p *plan) leased(t *tx) bool { return t.now.Before(p.Until) }

// behind returns a plan that is sending to one of the same queues. Two at once would double the
// rate that a person has chosen.
func (p *plan) behind(t *tx, open []*plan) *plan {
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

// flying returns the reserved items that have no final outcome yet.
func (p *plan) flying(t *tx) []pair {
	items := p.items(t, `seq > $2 AND seq <= $3`, p.Cursor, p.Reserved)
	return slices.DeleteFunc(pairs(t, items), func(it pair) bool { return !p.sends(it.item) || !p.mayTake(it.message) })
}

// takeOver shuts out the last server, and marks what that may have sent.
func (p *plan) takeOver(t *tx, server string) {
	if doubtful := p.flying(t); len(doubtful) > 0 {
		for _, it := range doubtful {
			p.update(t, it.item, it.with(InDoubt, "its server ended before it could record an outcome"))
		}
		because("%s has left messages in doubt", p.Server).log(t, Event{Action: "plan taken over", Plan: p.ID, Count: int64(len(doubtful)), Detail: "by " + server})
		if p.Doubts++; p.Doubts >= maxDoubts && p.Stage.Active() {
			p.enter(t, Stopped, because("no outcome was recorded %d times in a row, and each time may have left duplicates: "+
				"check the log of holdfast serve, and that the database has room", p.Doubts), "stopped")
		}
	}
	p.Token, p.Server, p.Reserved = p.Token+1, server, p.Cursor
	p.Trial.interrupt()
}

// freeAbandoned ends the cancelled plans whose server has died with messages on their way. A server
// does that too, but a discard and a give-back need none.
func freeAbandoned(t *tx, by Act) {
	for _, p := range openPlans(t) {
		if p.Stage.Final() && !p.leased(t) {
			p.takeOver(t, by.By)
			p.Server = ""
			p.save(t)
		}
	}
}

// parcel is the messages that are reserved together: those that are due among the numbers after
// one and up to another.
type parcel struct {
	after, upTo int64
	items       []item
	outcomes    []error // one for each item, once known is closed
	known       chan struct{}
}

// parcelSize weighs speed against the duplicates after a kill. A plan has one in a hundred of
// its messages on their way, but at least 200 and at most 1,000.
func (p *plan) parcelSize() int { return int(min(max(p.Total/100, 200), 1000)) / parcelsAtOnce }

// reserve returns up to n more messages.
func (p *plan) reserve(t *tx, n int) *parcel {
	items := p.itemsAfter(t, p.Reserved, n)
	items = items[:fitting(items, func(it item) int { return it.weight })]
	next := &parcel{after: p.Reserved, upTo: p.Last, known: make(chan struct{})}
	if len(items) > 0 {
		next.upTo = items[len(items)-1].seq
	}
	for _, it := range pairs(t, items) {
		switch {
		case !p.sends(it.item) || it.message.plan == p.ID:
		case !p.mayTake(it.message): // late news of an earlier plan
			p.update(t, it.item, it.with(Skipped, "its state is "+string(it.message.state)))
		default:
			next.items = append(next.items, it.item)
			p.Trial.aims(it.target)
		}
	}
	p.Reserved, next.outcomes = next.upTo, make([]error, len(next.items))
	return next
}

// errUnsent is the outcome of a message that nobody has tried to send.
var errUnsent = errors.New("not sent")

// refusal is the outcome of a message that must not be sent any more, as when its time is over.
type refusal string

func (r refusal) Error() string { return string(r) }

// settle records the outcomes of a parcel. If some messages have to be tried again, it returns why.
func (p *plan) settle(t *tx, done *parcel) (trouble error) {
	outcomes, repeats := make(map[int64]error, len(done.items)), map[int64]bool{}
	for i, it := range done.items {
		if outcomes[it.seq] = done.outcomes[i]; it.mark == InDoubt {
			repeats[it.seq] = true
		}
	}
	var arrived []standing
	for _, it := range pairs(t, p.current(t, done)) {
		err := outcomes[it.seq]
		if err == nil && repeats[it.seq] {
			p.update(t, it.item, it.with(Repeated, it.note))
		}
		switch {
		case it.message.plan == p.ID: // its news was faster
		case err == nil:
			arrived = append(arrived, it.message)
		case !p.fail(t, it.item, err) && (trouble == nil || errors.Is(trouble, errUnsent)):
			trouble = err
		}
	}
	move(t, arrived, result[p.Kind], p)
	if trouble == nil && p.Cursor == done.after {
		p.Cursor = done.upTo
		if len(done.items) > 0 || !p.LeaveDoubtful { // passing over messages in doubt is no progress
			p.Doubts = 0
		}
	}
	return trouble
}

// current returns the items of a parcel. News can have changed those that were in doubt.
func (p *plan) current(t *tx, done *parcel) []item {
	if !slices.ContainsFunc(done.items, func(it item) bool { return it.mark == InDoubt }) {
		return done.items
	}
	var seqs []int64
	for _, it := range done.items {
		seqs = append(seqs, it.seq)
	}
	return p.itemsAt(t, seqs)
}

// fail records that there is no confirm for a message. It reports whether the plan is done with it.
func (p *plan) fail(t *tx, it item, err error) (final bool) {
	_, refused := errors.AsType[refusal](err)
	switch {
	case errors.Is(err, broker.ErrUnknown):
		p.update(t, it, it.with(InDoubt, err.Error()))
		return false
	case !refused && !broker.OfOne(err), errors.Is(err, broker.ErrPermission): // a person can grant it, and continue
		return false
	case it.mark != InDoubt: // otherwise its first copy may still have arrived
		p.update(t, it, it.with(Skipped, err.Error()))
	}
	if !refused && !oneOf(it.seq, p.Ahead...) {
		p.Trial.sent(t.now)
		p.Trial.heard(true)
		p.Trial.Unsent++
		p.Trial.Error = clean(err.Error(), maxLine)
		if it.mark == InDoubt { // news of its first copy would count it again
			p.Ahead = append(p.Ahead, it.seq)
		}
	}
	return true
}

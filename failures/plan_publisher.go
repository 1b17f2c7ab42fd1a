package failures

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// batchPublisher publishes batches in a goroutine of its own, so that a broker that blocks does not cost the lease.
type batchPublisher struct {
	*actionBuilder
	sender       batchSender
	db           database
	brokers      map[string]*Broker
	receiptQueue string
	ownSecrets   sensitive.Rule // beside those of the store's policy
	dryWarn      func(Risk)     // only a dry run has it

	batches  chan *reservedBatch
	halted   atomic.Bool
	couriers map[string]broker.Courier
	checkers map[string]*moves.Checker
}

func (bp *batchPublisher) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	bp.batches = make(chan *reservedBatch, maxBatchesInFlight)
	bp.couriers = map[string]broker.Courier{}
	bp.checkers = map[string]*moves.Checker{}
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			select {
			case next := <-bp.batches:
				bp.send(ctx, next)
			case <-ctx.Done():
			}
		}
		for _, publisher := range bp.couriers {
			publisher.Close()
		}
		for next := range bp.batches {
			bp.send(ctx, next) // reports that nothing was sent
		}
	})
	return func() {
		cancel()
		close(bp.batches)
		running.Wait()
	}
}

func (bp *batchPublisher) send(ctx context.Context, next *reservedBatch) {
	switch {
	case next == nil:
	case next.held != nil:
		bp.sendHeld(ctx, next.held)
		close(next.done)
	default:
		bp.sender.send(ctx, bp, next)
	}
}

// sendOne calls done, and also returns its error if the broker cannot be reached.
func (bp *batchPublisher) sendOne(ctx context.Context, it planItem, m storedMessage, done func(error)) error {
	name := bp.Targets[it.target].Broker
	if bp.couriers[name] == nil {
		publisher, err := bp.brokers[name].Driver.OpenCourier(ctx)
		if err != nil {
			done(err)
			return err
		}
		bp.couriers[name] = publisher
	}
	a, out, err := bp.checkedAction(ctx, name, m, m.Stored)
	switch _, refused := errors.AsType[refusal](err); {
	case refused:
		done(err)
	case err != nil:
		done(err)
		return err
	case bp.Kind == GiveBack:
		bp.couriers[name].Return(m.Stored, bp.returnMark(m), done)
	default:
		if bp.Kind == Replay {
			bp.sender.askForOutcome(ctx, bp, name, a)
			if it.mark == InDoubt || it.note == sentBeforeNote {
				a.Stamp[broker.HeaderRepeat] = "1"
			}
		}
		checker := bp.checker(name)
		bp.couriers[name].Send(out, a, func(err error) {
			if err != nil {
				checker.Failed(m.Stored)
			}
			done(err)
		})
	}
	return nil
}

// batchSender has all in which a plan on the store differs from one on a [Mirror], whose messages are on the broker.
type batchSender interface {
	// batchSize returns how many messages may be reserved now, or how long to wait.
	batchSize(e *planExecutor, p *planRecord) (n int, wait time.Duration)

	// fitting returns the first items, as many as it can have in memory.
	fitting(items []planItem) []planItem

	// send closes the batch's done once it has all outcomes, which may be after it returns.
	send(ctx context.Context, bp *batchPublisher, batch *reservedBatch)

	// askForOutcome stamps a copy, so that a consumer of Holdfast reports on it.
	askForOutcome(ctx context.Context, bp *batchPublisher, brokerName string, a broker.Action)

	// hearsOutcomes reports whether such a report can arrive from a broker.
	hearsOutcomes(b *Broker) bool

	// finish is called when a lease ends.
	finish(ctx context.Context, bp *batchPublisher) error

	fromStore() bool
}

// storeSender publishes stored messages.
type storeSender struct{}

func (storeSender) fromStore() bool { return true }

func (storeSender) askForOutcome(_ context.Context, bp *batchPublisher, _ string, a broker.Action) {
	a.Stamp[broker.HeaderReceipt] = bp.receiptQueue
}

func (storeSender) hearsOutcomes(*Broker) bool { return true }

func (storeSender) fitting(items []planItem) []planItem {
	return items[:countFittingBatch(items, func(it planItem) int { return it.storedBytes })]
}

func (storeSender) finish(ctx context.Context, bp *batchPublisher) (err error) {
	for _, checker := range bp.checkers {
		_, unfinished := checker.RemoveCopies(ctx)
		err = errors.Join(err, unfinished)
	}
	return err
}

func (storeSender) batchSize(e *planExecutor, p *planRecord) (n int, wait time.Duration) {
	allowed := p.trial().allowance()
	for _, f := range e.inFlight {
		allowed -= int64(len(f.items))
	}
	connecting := p.Rate > 0 && !e.connected && len(e.inFlight) > 0
	if connecting || len(e.inFlight) == maxBatchesInFlight || allowed <= 0 || p.Reserved >= p.Last {
		return 0, pollInterval
	}
	wait = e.limiter.Delay(p.Rate)
	if wait > 0 {
		return 0, min(wait, pollInterval)
	}
	n = int(min(allowed, int64(p.batchSize())))
	if p.Rate > 0 {
		n = min(n, max(1, int(p.Rate/10)))
	}
	return n, 0
}

func (storeSender) send(ctx context.Context, bp *batchPublisher, next *reservedBatch) {
	messages, err := bp.load(ctx, next.items)
	var open atomic.Int64
	open.Store(int64(len(next.items)) + 1)
	known := func() {
		if open.Add(-1) == 0 {
			close(next.done)
		}
	}
	defer known()
	for i, it := range next.items {
		done := func(err error) {
			next.outcomes[i] = err
			known()
		}
		switch m, there := messages[it.seq]; {
		case bp.halted.Load() || ctx.Err() != nil:
			done(errUnsent)
		case err != nil || !there:
			done(cmp.Or[error](err, refusal("it is no longer in the store")))
		default:
			err = bp.sendOne(ctx, it, m, done)
		}
	}
}

// load reads the messages of a batch, and tells the checkers which of their originals earlier plans have sent.
func (bp *batchPublisher) load(ctx context.Context, items []planItem) (map[int64]storedMessage, error) {
	seqs := make([]int64, len(items))
	for i, it := range items {
		seqs[i] = it.seq
	}
	messages := make(map[int64]storedMessage, len(seqs))
	var sent []sentLetter
	err := bp.db.read(ctx, "reading messages", func(t *tx) error {
		bp.loadRules(t)
		for _, m := range bp.loadPlanned(t, seqs) {
			messages[m.seq] = m
			sent = append(sent, sentForOtherGroups(t, m)...)
		}
		return nil
	})
	for _, letter := range sent {
		if err == nil && bp.brokers[letter.to.Broker] != nil {
			err = bp.checker(letter.to.Broker).SentBefore(ctx, letter.Stored, letter.to.Queue)
		}
	}
	return messages, err
}

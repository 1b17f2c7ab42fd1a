package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/linger"
)

// siftWindow is how many messages a sift takes ahead of what it has settled.
const siftWindow = 256

// consumerTimeout is RabbitMQ's default for how long a consumer may keep a message.
const consumerTimeout = 30 * time.Minute

// errLong ends a sift before the consumer timeout. After it, RabbitMQ 4.3 can silently ignore acknowledgements for up to
// a minute, so each copy's original would stay.
var errLong = classified(broker.ErrOverdue, "stopped before the end of the queue, because RabbitMQ's consumer timeout was near: run it again to continue")

// siftLinger is how long a sift that was ended may take to wait for its copies and
// to give back the rest.
const siftLinger = 5 * time.Second

// Depth implements [broker.Sifter]. Messages that somebody has taken and not
// settled are not counted.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if err := b.begin(); err != nil {
		return broker.Depth{}, err
	}
	defer b.work.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	q, err := inspect(ctx, c, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	depth := broker.Depth{Messages: q.Messages, Consumers: q.Consumers, Charge: c.server.charge()}
	if depth.Charge == "" && depth.Consumers > 0 {
		return depth, nil
	}
	if found, err := b.kinds.of(ctx, c, queue); err == nil {
		depth.Keeps = found.ttl
		if found.kind == kindClassic {
			depth.Charge = "" // nothing counts there
		}
	}
	return depth, nil
}

// MaxLength is the length at which a sift stops copying to a queue, so that RabbitMQ deletes none of its messages.
// It is 0 if the queue has no such limit, or if RabbitMQ does not tell: the user may not configure the queue, the
// answer is cut off because of long names, or a policy sets the limit.
func (b *Broker) MaxLength(ctx context.Context, queue string) int {
	if b.begin() != nil {
		return 0
	}
	defer b.work.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return 0
	}
	found, _ := b.kinds.of(ctx, c, queue) // empty after an error
	return found.keeps
}

// charge says what a look at a quorum queue costs, or at one whose type we may not ask for.
func (s server) charge() string {
	const looking = "before RabbitMQ 4.3 a quorum queue counts each look as a delivery: "
	switch {
	case s.nacksFree():
		return ""
	case s.limitsByDefault():
		return looking + "a message looked at more often than the queue's delivery limit (20 unless it sets another) is dropped or dead-lettered"
	}
	return looking + "if the queue has a delivery limit, a message looked at more often than that is dropped or dead-lettered"
}

// Sift implements [broker.Sifter].
//
// A copy to a queue goes through an exchange, <namespace>.replay.<queue>, that leads only to that queue and lives as long
// as it does. That way the copy can show the routing key that its consumer expects. A copy that keeps its capture returns
// as from a hold, through <namespace>.return. The expiration that a message has is removed and recorded, as on every
// copy.
//
// Messages that pick keeps stay taken until the end, since they would come round again. RabbitMQ takes back messages that
// are held for longer than its consumer timeout, 30 minutes by default. Before that happens, the sift gives everything
// back and resumes after the messages that it has kept. Where such a look counts as a delivery, it ends with
// [broker.ErrOverdue] instead. It cannot see a timeout that a policy or the broker's configuration makes shorter.
//
// A message that RabbitMQ cannot convert ends the connection. It is replaced by a copy that can be read, and the sift
// goes on. Kept messages come first again, but pick does not see them twice. Replacing needs a consumer, so it is skipped
// where ending a consumer may delete the queue.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	if err := b.begin(); err != nil {
		return sum, err
	}
	defer b.work.Done()
	if opts.Limit == 0 {
		depth, err := b.Depth(ctx, queue)
		if err != nil || depth.Messages == 0 {
			return sum, err
		}
		opts.Limit = depth.Messages
	}
	var doubts error
	for moreParts := 0; ; { // of the removed messages
		before, known, gone := sum, stayed(sum), removed(sum)+moreParts
		next := broker.SiftOptions{Limit: max(opts.Limit-gone, 1), Paced: opts.Paced, Failed: opts.Failed, Settled: func(s broker.Sifted) {
			if opts.Settled != nil {
				opts.Settled(total(before, s))
			}
		}}
		s, err := b.sift(ctx, b.consume, queue, next, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
			if known--; known >= 0 {
				return broker.Action{}, nil
			}
			m.Position += gone
			a, err := pick(ctx, b.withRoute(ctx, m))
			if a.Verb != broker.VerbKeep {
				moreParts += m.MoreParts
			}
			return a, err
		})
		sum = total(before, s)
		again, end := b.siftAgain(ctx, queue, removed(sum)+moreParts >= opts.Limit, sum.Seen+maxWindow, err)
		if !again {
			return sum, errors.Join(doubts, end)
		}
		if errors.Is(err, broker.ErrUnknown) {
			doubts = errors.Join(doubts, err) // it goes on, and copies again what may be there already
		}
	}
}

// siftAgain reports whether a sift that ended with err can go on, and removes the obstacle. done says that nothing is
// left for it to do, and most how many messages may have to be looked at.
func (b *Broker) siftAgain(ctx context.Context, queue string, done bool, most int, err error) (bool, error) {
	switch {
	case errors.Is(err, errQuorum):
		b.kinds.learn(queue, source{kind: kindQuorum})
		return true, nil
	case errors.Is(err, errLong):
		depth, unknown := b.Depth(ctx, queue)
		return unknown == nil && depth.Charge == "", err
	case !errors.Is(err, errInside) || done || b.kinds.vanishes(queue):
		return false, err
	}
	if c, lost := b.consume.get(ctx); lost == nil && !c.server.convertsLate() {
		return false, err // no message is to blame
	}
	n, failed := mender{b}.convert(ctx, queue, most, broker.Target{})
	if n == 0 && failed == nil {
		n, failed = mender{b}.unmask(ctx, queue, most, broker.Target{})
	}
	return n > 0, errors.Join(err, failed)
}

// removed is how many messages are no longer in the queue.
func removed(s broker.Sifted) int { return s.Copied + s.Replied + s.Dropped }

// stayed is how many messages were asked about and are still there.
func stayed(s broker.Sifted) int { return s.Kept + s.Failed }

// total adds a sift to those before it, without counting kept messages twice.
func total(before, s broker.Sifted) broker.Sifted {
	again := stayed(before)
	return broker.Sifted{
		Seen: before.Seen + max(0, s.Seen-again), Kept: before.Kept + max(0, s.Kept-again), Failed: before.Failed + s.Failed,
		Copied: before.Copied + s.Copied, Replied: before.Replied + s.Replied, Dropped: before.Dropped + s.Dropped,
	}
}

// sift is [Broker.Sift] over one connection, until that connection ends. A private link is only used for a source, which
// does not vanish.
func (b *Broker) sift(
	ctx context.Context, over *link, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	c, err := over.get(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	found, err := b.kinds.of(ctx, c, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	if found.kind == kindStream {
		return broker.Sifted{}, found.check(queue)
	}
	c.sifts.Add(1)
	defer c.sifts.Add(-1)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	copies := newPublisher(b.ctx, b.publish, replaying{}, b.patience(cancel), cancel)
	go copies.run()
	defer copies.stop()
	last, end := linger.After(ctx, siftLinger)
	defer end()
	defer context.AfterFunc(b.ctx, func() {
		cancel(broker.ErrClosed)
		time.AfterFunc(cutWait, end)
	})()
	targets := newTargets(c, b.layout(c, broker.Subscription{Queue: queue}), copies, &b.kinds)
	carry := targets.carry
	if opts.Paced {
		carry = targets.carryPaced
	}
	return sieve{
		conn: c, names: targets.layout.names, queue: queue, limit: opts.Limit, window: siftWindow, most: cmp.Or(found.inHand, consumerTimeout) * 4 / 5, kind: found.kind, fetches: over == b.consume && found.vanishes(queue), copies: copies, last: last, await: true,
		pick: pick, told: opts.Settled, carry: carry,
		failed: func(sum *broker.Sifted, m *broker.Stored, err error) error {
			return opts.Fail(sum, m, opts.OfCopy(err))
		},
	}.run(ctx)
}

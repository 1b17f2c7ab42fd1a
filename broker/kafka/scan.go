package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queuename"
)

const (
	// scanWindow is the most records that are copied and not yet removed. A killed replay repeats up to that many.
	scanWindow = 100

	// removalsInterval is how often a long scan looks at what others have removed meanwhile.
	removalsInterval = time.Second
)

// Depth implements [broker.Sifter]. For TOPIC/GROUP it counts the records and replays that wait for the group. For a
// topic it counts the records that Holdfast has not removed.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	n, exact, err := b.logs.countWaiting(ctx, q.logs)
	d := broker.Depth{Messages: n, Approximate: !exact, Consumers: len(q.members)}
	switch {
	case err != nil:
	case q.group != nil:
		if d.Detour, d.Unread = q.detour, q.unread; !d.Detour && !q.group.several() {
			d.Fanout = b.readers.otherReaders(ctx, q.group.source)
		}
	case b.names.kindOf(queue) == foreignTopic:
		d.Blind = true
		d.Retained = true
		if !queuename.Unmistakable(queue) {
			d.Fanout = b.readers.otherReaders(ctx, source{topic: queue})
		}
	}
	return d, err
}

// Sift implements [broker.Sifter]. It reads by offset, one partition after the other, so browsing changes nothing.
// Nothing hides a record meanwhile: two scans at the same time can both copy it.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{
		broker: b, backlog: q, options: opts, copies: copyBuilder{broker: b},
		prepare: sync.OnceValue(func() error { return b.removals.prepare(context.WithoutCancel(ctx), q) }),
		moves:   make(chan pendingMove, scanWindow), slots: make(chan struct{}, scanWindow),
	}
	var remover sync.WaitGroup
	remover.Go(s.removeMoved)
	err = s.scan(ctx, pick)
	close(s.moves)
	remover.Wait()
	if q.abandoned && s.sum.Copied+s.sum.Dropped > 0 {
		b.trimRetries(context.WithoutCancel(ctx), queue)
	}
	return s.sum, cmp.Or(err, s.err)
}

// scanRun is one scan. Its caller reads and copies, and a second goroutine removes.
type scanRun struct {
	broker  *Broker
	backlog *backlog
	options broker.SiftOptions
	copies  copyBuilder
	prepare func() error
	moves   chan pendingMove
	slots   chan struct{} // one is taken for each move

	mu  sync.Mutex
	sum broker.Sifted
	err error // ends the scan
}

// pendingMove is a record to remove.
type pendingMove struct {
	record waitingRecord
	stored *broker.Stored
	copied <-chan error // nil if it is dropped
}

func (s *scanRun) scan(ctx context.Context, pick func(context.Context, *broker.Stored) (broker.Action, error)) error {
	position, loadedAt := 0, time.Now()
	for r, err := range s.broker.logs.waitingIn(ctx, s.backlog.logs...) {
		if err = cmp.Or(ctx.Err(), err, s.failure()); err != nil {
			return err
		}
		m := r.stored(s.backlog.queue)
		m.Position = position
		a, err := pick(ctx, m)
		if err == nil && a.Verb != broker.VerbKeep && a.Verb != broker.VerbStop {
			err = s.move(context.WithoutCancel(ctx), r, m, a)
		} else {
			s.count(&s.sum.Kept)
		}
		if position++; err != nil || a.Verb == broker.VerbStop || position == s.options.Limit {
			return err
		}
		if s.backlog.group == nil && time.Since(loadedAt) > removalsInterval {
			if err := s.broker.removals.load(ctx, s.backlog.logs); err != nil {
				return err
			}
			loadedAt = time.Now()
		}
	}
	return nil
}

func (s *scanRun) move(ctx context.Context, r waitingRecord, m *broker.Stored, a broker.Action) error {
	err := errNoReplies
	if a.Verb != broker.VerbReply {
		err = s.prepare()
	}
	if err != nil {
		s.count(&s.sum.Kept)
		return err
	}
	move := pendingMove{record: r, stored: m}
	s.slots <- struct{}{}
	if a.Verb == broker.VerbCopy {
		out, err := s.copies.build(ctx, readRecord(r.Record, r.log.kind), m, a)
		if err != nil {
			s.fail(m, s.options.OfCopy(err))
			return nil
		}
		move.copied = s.broker.producer.sendAsync(out)
	}
	s.moves <- move
	return nil
}

// removeMoved removes originals in batches, each after its copy is confirmed.
func (s *scanRun) removeMoved() {
	for first := range s.moves {
		batch := []pendingMove{first}
		for range len(s.moves) {
			batch = append(batch, <-s.moves)
		}
		batch = slices.DeleteFunc(batch, s.copyFails)
		records := make([]waitingRecord, len(batch))
		for i, move := range batch {
			records[i] = move.record
		}
		err := s.broker.removals.remove(records)
		for _, move := range batch {
			counter := &s.sum.Copied
			if move.copied == nil {
				counter = &s.sum.Dropped
			}
			if err != nil { // without its class, which would pass for that of a copy
				s.fail(move.stored, fmt.Errorf("kafka: records of %s may not have been removed, even if their copies have arrived: %w: %s", s.backlog.queue, broker.ErrUnknown, err.Error()))
				continue
			}
			s.count(counter)
			<-s.slots
		}
	}
}

func (s *scanRun) copyFails(move pendingMove) bool {
	if move.copied == nil {
		return false
	}
	err := <-move.copied
	if err != nil {
		s.fail(move.stored, s.options.OfCopy(err))
	}
	return err != nil
}

func (s *scanRun) count(counter *int) { s.report(func() { *counter++ }) }

// fail ends a move whose record stays.
func (s *scanRun) fail(m *broker.Stored, err error) {
	s.report(func() { s.err = cmp.Or(s.err, s.options.Fail(&s.sum, m, err)) })
	<-s.slots
}

func (s *scanRun) report(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sum.Seen++
	if change(); s.options.Settled != nil {
		s.options.Settled(s.sum)
	}
}

func (s *scanRun) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

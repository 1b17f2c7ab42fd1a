package kafka

// A scan reads a topic, or the backlog of a group (the queue TOPIC/GROUP), for an operator, who may keep, copy or
// remove each record. Package sift has the steps that all drivers share: its Mover removes a record only after its copy
// is confirmed.
//
// Kafka cannot delete a single record. So a removal is itself a record, a tombstone or a note in a topic of the
// driver's, and b.removals reads and writes those.

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

const (
	// scanWindow is the most records that are copied and not yet removed. A killed replay repeats up to that many.
	scanWindow = 100

	// removalsInterval is how often a long scan reads what other scans have removed meanwhile.
	removalsInterval = time.Second

	// A held record returns to its consumer when it is due. returnMargin is the time that a scan needs to copy and
	// remove it first (4 s), and that the consumer needs to notice the removal.
	returnMargin = 4*time.Second + removalsMaxAge
)

// Depth implements [broker.Sifter]. For TOPIC/GROUP it counts the records and replays that wait for the group. For a
// topic it counts the records that Holdfast has not removed.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	n, exact, err := b.logs.countWaiting(ctx, q.logs)
	d := broker.Depth{Messages: n + len(q.inPlace), Approximate: !exact, Consumers: max(q.consumers, 0), Blind: q.consumers == unknownConsumers}
	d.ReadCost = readcost.Log
	if err == nil {
		d.Blocked, err = b.logs.countBlocked(ctx, q) // behind a producer's open transaction
	}
	switch {
	case err != nil:
	case q.group != nil: // TOPIC/GROUP
		d.Detour = q.hasRetryTopic                   // replays go to the retry topic, which only Holdfast's consumers read
		d.Unread = cmp.Or(q.unread, q.replay.unread) // why the present consumers would not get replays
		// Otherwise replays go to an application's topic, except for a group on several topics, which can get them only
		// through its retry topic.
		if !d.Detour && !q.group.isMultiTopic() {
			d.Fanout = b.cluster.readers.fanout(ctx, q.group.source, q.replay) // who else would get them
		}
	case q.willRun:
		d.Work, err = b.logs.countDue(ctx, q.logs)
	case b.names.kindOf(queue) == appTopic:
		d.Blind = true    // a topic has no count of consumers
		d.Retained = true // consumed records stay, so the count is no backlog
		// Without a word such as dlq in its name, it may be the target of a replay. Say who would get the copies.
		if !queuename.Unmistakable(queue) {
			d.Fanout = b.cluster.readers.otherReaders(ctx, source{topic: queue})
		}
	}
	return d, err
}

// Sift implements [broker.Sifter]: it calls pick for each record, and does what pick returns. It reads by offset, one
// partition after the other, so browsing changes nothing. Nothing hides a record meanwhile: two scans at the same time
// can both copy it.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	sift.ReportExhaustive(opts) // tell the caller that a scan sees every record
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{broker: b, backlog: q, copies: copyBuilder{broker: b}, skipDueHolds: opts.SkipDueHolds}
	// Before the first copy or drop, check that records can be removed, and create the topic for that if it is needed.
	// A scan that only browses needs neither.
	prepare := sync.OnceValue(func() error { return b.removals.prepare(context.WithoutCancel(ctx), q) })
	prepareNotes := sync.OnceValue(func() error { return b.checkNotes(context.WithoutCancel(ctx), q) })
	run := sift.Run{Options: opts, Pick: func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		a, err := pick(ctx, m)
		switch { // a missing grant must end the scan, which the error of one copy would not
		case err != nil || (a.Verb != broker.VerbCopy && a.Verb != broker.VerbDrop):
			return a, err
		case m.InPlace != "":
			return a, prepareNotes()
		}
		return a, prepare()
	}}
	mover := sift.NewMover(ctx, &run, scanWindow, s.remove)
	err = mover.Finish(s.scan(ctx, mover))
	// If records were taken from a retry topic that nobody reads now, really delete them, as far as Kafka can.
	// Consumers ignore the notes of removal, so a later one would run them.
	if q.abandoned && run.Sum.Copied+run.Sum.Dropped > 0 {
		b.trimRetries(context.WithoutCancel(ctx), queue)
	}
	return run.Sum, err
}

// scanRun is one scan.
type scanRun struct {
	broker  *Broker
	backlog *backlog
	copies  copyBuilder

	skipDueHolds bool // see [broker.SiftOptions]
}

func (s *scanRun) scan(ctx context.Context, mover *sift.Mover[scannedRecord]) error {
	loadedAt := time.Now()
	for r, err := range s.records(ctx) {
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		m := s.broker.formats.Attach(r.stored(s.backlog.queue))
		passOver := false
		if s.skipDueHolds {
			if passOver, err = s.isReturning(ctx, r, m.Message.Origin.Queue); err != nil {
				return err
			}
		}
		if !passOver {
			if scanIsOver := mover.Visit(ctx, m, scannedRecord{s, r, m}); scanIsOver {
				return nil
			}
		}
		// load updates the logs in place, so that this loop skips what others have removed. Nothing can be removed from the
		// backlog of a group.
		if s.backlog.group == nil && time.Since(loadedAt) > removalsInterval {
			if err := s.broker.removals.load(ctx, s.backlog.logs); err != nil {
				return err
			}
			loadedAt = time.Now()
		}
	}
	return nil
}

// records yields those of the topic, and then those that wait in place.
func (s *scanRun) records(ctx context.Context) iter.Seq2[waitingRecord, error] {
	return func(yield func(waitingRecord, error) bool) {
		for r, err := range s.broker.logs.waitingIn(ctx, s.backlog.logs...) {
			if !yield(r, err) {
				return
			}
		}
		s.broker.readInPlace(ctx, s.backlog)(yield)
	}
}

// isReturning reports whether r, which failed in queue, is a held copy that a consumer is about to run, or is running.
// It stays in the hold topic until that call has ended. See [sift.GiveWay].
func (s *scanRun) isReturning(ctx context.Context, r waitingRecord, queue string) (bool, error) {
	_, group, isGroup := strings.Cut(queue, "/")
	if r.log.kind != holdTopic || !isGroup || r.inPlace != nil { // one that waits in place cannot run twice
		return false, nil
	}
	if _, due := dueTime(r.Record, time.Now()); time.Until(due) > returnMargin {
		return false, nil
	}
	members, err := s.copies.membersOf(ctx, group)
	return members.countReading([]string{r.Topic}) > 0, err
}

// scannedRecord implements [sift.Message].
type scannedRecord struct {
	*scanRun
	record waitingRecord
	stored *broker.Stored
}

// Begin starts to publish the copy that a asks for. A record that is only dropped has nothing to confirm.
func (r scannedRecord) Begin(ctx context.Context, a broker.Action) (confirm func() error, err error) {
	switch a.Verb {
	case broker.VerbDrop:
		return nil, refuseInPlace(r.stored)
	case broker.VerbReply:
		return nil, errNoReplies
	}
	queue := r.stored.Message.Origin.Queue
	isReturning, err := r.isReturning(ctx, r.record, queue)
	if err != nil {
		return nil, err
	}
	if isReturning {
		return nil, sift.GiveWay(a.Target.Queue == queue)
	}
	var out *kgo.Record
	if w := r.record.inPlace; w != nil {
		out, err = w.request(ctx, r.broker, r.stored, a)
	} else {
		out, err = r.copies.build(ctx, readRecord(r.record.Record, r.record.log.kind), r.stored, a)
	}
	if err != nil {
		return nil, err
	}
	return r.broker.producer.beginSend(ctx, out), nil
}

func (s *scanRun) remove(_ context.Context, batch []scannedRecord) []error {
	records := make([]waitingRecord, 0, len(batch))
	for _, r := range batch {
		if r.record.inPlace == nil { // otherwise its owner settles it
			records = append(records, r.record)
		}
	}
	err := s.broker.removals.remove(records)
	if err != nil { // wrap only its text: callers would take its class, such as "refused", for the outcome of a copy
		err = fmt.Errorf("kafka: records of %s may not have been removed, even if their copies have arrived: %w: %s", s.backlog.queue, broker.ErrUnknown, err.Error())
	}
	return slices.Repeat([]error{err}, len(batch))
}

package kafka

// An operator sees a record that waits in place as if it were a copy in the hold or the retry topic: its note has the
// failure headers, and the source has the rest. Only its owner can settle it. So a replay to its own queue just asks the
// owner to run it now, and a move to the parked topic asks the owner to park it. Nothing ever publishes a copy of it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// waitingInPlace is a note that counts: it is its record's last, and the group's ledger has that record open.
type waitingInPlace struct {
	note
	*failure
	due     time.Time
	queue   source
	refusal string // see [broker.Stored].InPlace
}

// InPlaceQueues is one of the [queues.Tools].
func (b *Broker) InPlaceQueues(queue string) (hold, retry string) {
	return b.names.topicOfQueue(queue, holdTopic), b.names.topicOfQueue(queue, retryTopic)
}

// findInPlace returns the records that wait in place for the queue with this hold topic, in the order of their source.
// It returns none if the topic is missing.
func (b *Broker) findInPlace(ctx context.Context, topic string) ([]waitingInPlace, error) {
	logs, err := b.logs.list(ctx, topic)
	if err != nil || len(logs) == 0 {
		return nil, ignoreMissing(err)
	}
	p := logs[replayPartition]
	notes, err := b.removals.loadNotes(ctx, p)
	if err != nil {
		return nil, err
	}
	// The offsets are read after the notes, so that none seems to be settled.
	found, settled, err := b.names.matchNotes(notes, topic, func(group string) (sourceInfo, error) {
		return b.cluster.groupLedgers(ctx, group)
	})
	if err != nil {
		return nil, err
	}
	b.removals.forgetNotes(p, settled)
	slices.SortFunc(found, func(a, b waitingInPlace) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.index, b.index), cmp.Compare(a.offset, b.offset))
	})
	return found, nil
}

// matchNotes looks up the notes of a hold topic in the ledgers of their groups. It returns those whose record waits in
// place, and those whose record is settled.
func (n names) matchNotes(
	notes []note, topic string, ledgersOf func(group string) (sourceInfo, error),
) (found []waitingInPlace, settled []note, err error) {
	groups := map[string]*groupLedgers{}
	for _, one := range notes {
		queue, _ := lastHeader(one.raw.Headers, broker.HeaderQueue)
		src, invalid := parseSource(string(queue))
		if invalid != nil || n.topic(src, holdTopic) != topic {
			continue
		}
		if groups[src.group] == nil {
			group, err := ledgersOf(src.group)
			if err != nil {
				return nil, nil, err
			}
			groups[src.group] = &groupLedgers{group, map[partitionID]ledger{}}
		}
		l := groups[src.group].of(one.partitionID)
		switch o, isOpen := l.find(one.offset); {
		case isOpen && o.delivered:
			if f, due := one.failure(string(queue), time.Now()); f != nil {
				found = append(found, waitingInPlace{one, f, due, src, n.describeInPlace(src, one.recordPosition)})
			}
		case one.offset < l.next:
			settled = append(settled, one)
		}
	}
	return found, settled, nil
}

// groupLedgers decodes each ledger of a group only once. A ledger lists every record that waits, so decoding it for each
// of them would take quadratic time.
type groupLedgers struct {
	group   sourceInfo
	decoded map[partitionID]ledger
}

func (g *groupLedgers) of(p partitionID) ledger {
	l, isDecoded := g.decoded[p]
	if !isDecoded {
		l = g.group.ledger(p.topic, p.index)
		g.decoded[p] = l
	}
	return l
}

// addInPlace adds to the backlog of a hold or a retry topic the records that wait in place of a copy there.
func (b *Broker) addInPlace(ctx context.Context, q *backlog) error {
	kind := b.names.kindOf(q.queue)
	if kind != holdTopic && kind != retryTopic {
		return nil
	}
	all, err := b.findInPlace(ctx, q.queue[:len(q.queue)-len(kind)]+string(holdTopic))
	if kind == retryTopic && errors.Is(err, broker.ErrPermission) {
		return fmt.Errorf("records with a key wait for their retries in place, and the hold topic lists them: %w", err)
	}
	q.inPlace = slices.DeleteFunc(all, func(w waitingInPlace) bool { return w.isHeld != (kind == holdTopic) })
	return err
}

// checkNotes fails if this user may not leave requests for the owners of q.inPlace, which must not be empty.
func (b *Broker) checkNotes(ctx context.Context, q *backlog) error {
	return b.removals.check(ctx, &backlog{queue: q.inPlace[0].raw.Topic})
}

// excludeInPlace takes the records that wait in place out of a group's backlog, since they count as held or retrying.
// If this user may not read the notes, they stay.
func (b *Broker) excludeInPlace(ctx context.Context, q *backlog) (err error) {
	mayHaveFailed := func(o openRecord) bool { return o.delivered && (o.deliveries == 0 || q.consumers == 0) }
	if !slices.ContainsFunc(q.logs, func(p *partitionLog) bool {
		return p.kind == appTopic && slices.ContainsFunc(p.ledger.open, mayHaveFailed)
	}) {
		return nil
	}
	q.failedInPlace, err = b.findInPlace(ctx, b.names.topic(q.group.source, holdTopic))
	for _, w := range q.failedInPlace {
		for _, p := range q.logs {
			if w.partitionID == (partitionID{p.topic, p.partition}) {
				p.gone.add(w.offset, w.offset+1)
			}
		}
	}
	if errors.Is(err, broker.ErrPermission) {
		return nil
	}
	return err
}

// readInPlace yields q.inPlace as copies in the first of q.logs. It leaves out the records of a topic that was deleted.
func (b *Broker) readInPlace(ctx context.Context, q *backlog) iter.Seq2[waitingRecord, error] {
	return func(yield func(waitingRecord, error) bool) {
		source := inPlaceReader{reader: b.logs}
		for i := range q.inPlace {
			w := &q.inPlace[i]
			r, err := source.read(ctx, w)
			if err = ignoreMissing(err); err != nil {
				yield(waitingRecord{}, fmt.Errorf("kafka: failed records wait in topic %s: %w", w.topic, err))
				return
			}
			if r != nil && !yield(w.asCopy(r, q.logs[0]), nil) {
				return
			}
		}
	}
}

// inPlaceReader reads the records of notes, which it gets in the order of their source.
type inPlaceReader struct {
	reader logReader
	logs   []*partitionLog
	last   fetchedPage // it often has the next record too
	lastOf partitionID
}

// read returns the record of w, or nil if its topic was deleted. If only the record was, its owner may still have it, and
// an operator must be able to reach it. So read then makes it up from the note, with an empty body.
func (r *inPlaceReader) read(ctx context.Context, w *waitingInPlace) (_ *kgo.Record, err error) {
	if len(r.logs) == 0 || r.logs[0].topic != w.topic {
		r.logs, err = r.reader.list(ctx, w.topic)
	}
	if err != nil || int(w.index) >= len(r.logs) || w.offset >= r.logs[w.index].to {
		return nil, err
	}
	if r.lastOf != w.partitionID || w.offset >= r.last.next {
		if r.last, err = r.reader.fetchPage(ctx, r.logs[w.index], w.offset); err != nil {
			r.last = fetchedPage{}
			return nil, err
		}
		r.lastOf = w.partitionID
	}
	at, isThere := slices.BinarySearchFunc(r.last.records, w.offset, func(r *kgo.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
	if !isThere {
		w.refusal = "compaction or retention has deleted it, so its body and headers are not shown. If its consumer still has it, " + w.refusal
		return w.withoutBody(), nil
	}
	if positionOf(r.last.records[at]) == w.position {
		return r.last.records[at], nil
	}
	return nil, nil //nolint:nilnil // the topic was made again
}

// withoutBody returns what the note says about its record. Its value is empty and not null, since it is no tombstone.
func (w *waitingInPlace) withoutBody() *kgo.Record {
	_, written, _ := strings.Cut(w.position, "@")
	ms, _ := strconv.ParseInt(written, 10, 64)
	r := &kgo.Record{Topic: w.topic, Partition: w.index, Offset: w.offset, Timestamp: time.UnixMilli(ms), Key: keyBytes(w.capture.Origin.Key), Value: []byte{}}
	if id := w.capture.Token; id != "" && id != w.position {
		r.Headers = appendHeader(nil, headerID, id)
	}
	return r
}

func (w *waitingInPlace) asCopy(source *kgo.Record, log *partitionLog) waitingRecord {
	delay, _ := dueTime(w.raw, time.Now())
	raw := readRecord(source, appTopic).withStamp(w.failure).withCapture(w.capture).wrapped(log.topic, log.partition, delay)
	raw.Key, raw.Offset, raw.Timestamp = w.raw.Key, w.raw.Offset, w.raw.Timestamp
	return waitingRecord{Record: raw, log: log, gapFrom: raw.Offset, inPlace: w}
}

// describeInPlace says why a record cannot be removed, and gives the command that has it parked.
func (n names) describeInPlace(queue source, at recordPosition) string {
	command := "holdfast park "
	if n.ns != DefaultNamespace {
		command += "--namespace " + textfmt.ShellWord(n.ns) + " "
	}
	return "it waits in its topic, ahead of the later records of its key, and only its consumer can take it out. Have it parked first: " +
		command + textfmt.ShellOperands(queue.String(), at.suspectID())
}

// refuseInPlace returns an error for a message that waits in place, and otherwise nil.
func refuseInPlace(m *broker.Stored) error {
	if m.InPlace == "" {
		return nil
	}
	return fmt.Errorf("kafka: %w: %s", broker.ErrRefused, m.InPlace)
}

// request returns the note that asks the owner for what the copy a would achieve. m is the record as a scan shows it.
func (w *waitingInPlace) request(ctx context.Context, b *Broker, m *broker.Stored, a broker.Action) (*kgo.Record, error) {
	target := b.QueueName(ctx, a.Target.Queue)
	switch changesKey := a.Target.Key != "" && a.Target.Key != m.Message.Origin.Key; {
	case changesKey:
		return nil, refuseInPlace(m)
	case target == b.names.topic(w.queue, parkedTopic):
		return w.parkRequest(), nil
	case target != w.queue.String():
		return nil, refuseInPlace(m)
	}
	wake := newNote(w.raw.Topic, noteWake, w.position)
	wake.Headers = appendHeader(wake.Headers, headerAnswers, w.capture.Failures)
	for _, name := range slices.Sorted(maps.Keys(a.Stamp)) {
		wake.Headers = appendHeader(wake.Headers, name, a.Stamp[name])
	}
	return wake, nil
}

func (w *waitingInPlace) parkRequest() *kgo.Record { return newNote(w.raw.Topic, notePark, w.position) }

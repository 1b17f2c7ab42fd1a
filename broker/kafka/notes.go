package kafka

// A record that waits in place has no copy to carry its counts and its error. So each of its failures leaves a note in
// the queue's hold topic, from which the next owner and an operator learn them. An operator also leaves notes there, to
// ask the owner to run a record now, or to park it. This is a stored format.
//
// A note is a record without a value, which every release takes for the tombstone of a copy, and never for a message.
// It has no body, and counts only while the ledger has its record open, so it need not be removed. Losing one restarts
// the record's counts, and never changes the order.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// A note has the failure headers, these, HeaderPosition, and headerDelay for the rest of the wait. Any others are its
// stamp: what the last replay would have added to a copy, such as its id, and where to report the outcome.
const (
	headerNote = envelopePrefix + "note" // a noteKind

	// headerAnswers has, on a noteWake, the number of failures of the note that the operator has seen.
	headerAnswers = envelopePrefix + "answers"

	// headerEarly marks a hold that may be cut short, because the handler has asked for no wait.
	headerEarly = envelopePrefix + "early"

	// headerAlone stores [broker.Settlement].FailedAlone.
	headerAlone = envelopePrefix + "alone"

	// headerKept marks a record that waits in the consumer, for a key that only the consumer knows.
	headerKept = envelopePrefix + "kept"
)

type noteKind string

const (
	noteRetry noteKind = "retry"
	noteHold  noteKind = "hold"
	noteWake  noteKind = "wake"
	notePark  noteKind = "park"
)

const (
	// noteRenewal is how often a note is written again. Kafka deletes a tombstone after a day, by default.
	noteRenewal = 6 * time.Hour

	// notePollInterval is how often an owner looks for an operator's notes, while records wait in place.
	notePollInterval = time.Second

	// noteFetchBytes is small, because notes take many times as much once they are decompressed.
	noteFetchBytes = 128 << 10

	// maxRenewals is how many notes are written again at one poll.
	maxRenewals = 2000

	// noteLoadTimeout bounds how long a partition waits for the next of its earlier owner's notes.
	noteLoadTimeout = 10 * time.Second

	// noteClockSkew is how much older than its record a note may seem.
	noteClockSkew = time.Hour
)

var errParkedByHand = errors.New("a person has had it parked, to release its key")

// note is a record of the hold topic about a record that waits in place.
type note struct {
	kind     noteKind
	position string // see HeaderPosition
	recordPosition
	raw *kgo.Record
}

// newNote returns a note without its failure headers. An owner's notes about a record share a key, so that compaction
// keeps the last.
func newNote(holdTopic string, kind noteKind, position string) *kgo.Record {
	key := "note " + position
	if kind == noteWake || kind == notePark {
		key = string(kind) + " " + position
	}
	headers := appendHeader(appendHeader(nil, headerNote, string(kind)), HeaderPosition, position)
	return &kgo.Record{Topic: holdTopic, Partition: replayPartition, Key: []byte(key), Headers: headers}
}

// readNote reports false for a copy, and for an ordinary tombstone.
func readNote(raw *kgo.Record) (note, bool) {
	kind, isNote := lastHeader(raw.Headers, headerNote)
	if !isNote || raw.Value != nil {
		return note{}, false
	}
	position, _ := lastHeader(raw.Headers, HeaderPosition)
	n := note{kind: noteKind(kind), position: string(position), raw: raw}
	n.recordPosition, isNote = parsePosition(n.position)
	return n, isNote
}

// failure returns what an owner's note says, and when the wait ends. It returns nil if the note is invalid, or of
// another queue.
func (n note) failure(queue string, now time.Time) (f *failure, due time.Time) {
	c := captureIn(n.raw.Headers, queue)
	if c == nil {
		return nil, due
	}
	f, due = n.wait(now)
	f.capture = c
	return f, due
}

// captureIn returns nil unless headers have valid failure headers of that queue.
func captureIn(headers []kgo.RecordHeader, queue string) *broker.Capture {
	c, _ := broker.ReadCapture(func(name string) (any, bool) {
		text, ok := lastHeader(headers, name)
		return string(text), ok
	}, queue)
	return c
}

// wait is [note.failure] without the failure headers.
func (n note) wait(now time.Time) (f *failure, due time.Time) {
	_, due = dueTime(n.raw, now)
	_, mayRunEarly := lastHeader(n.raw.Headers, headerEarly)
	_, failedAlone := lastHeader(n.raw.Headers, headerAlone)
	_, isKept := lastHeader(n.raw.Headers, headerKept)
	return &failure{mayRunEarly: mayRunEarly, failedAlone: failedAlone, isKept: isKept, isHeld: n.kind == noteHold, stamp: n.stamp()}, due
}

func (n note) isRequest() bool { return n.kind == noteWake || n.kind == notePark }

// stamp returns headers of their own, since a failure keeps them for long.
func (n note) stamp() (stamp []kgo.RecordHeader) {
	for _, h := range n.raw.Headers {
		if !isEnvelopeHeader(h.Key) && !broker.CaptureField(h.Key) {
			stamp = append(stamp, h)
		}
	}
	return cloneHeaders(stamp)
}

// withStamp returns r with the stamp of f, which may be nil.
func (r record) withStamp(f *failure) record {
	if f != nil {
		for _, h := range f.stamp {
			r = r.with(h.Key, h.Value)
		}
	}
	return r
}

// isNewStamp reports whether stamp is that of a replay, and of another than known.
func isNewStamp(stamp, known []kgo.RecordHeader) bool {
	return len(stamp) > 0 && !slices.EqualFunc(stamp, known, func(a, b kgo.RecordHeader) bool {
		return a.Key == b.Key && bytes.Equal(a.Value, b.Value)
	})
}

// wakes reports whether an operator's note asks to end the wait after f, and not an earlier one. A replay waits for an
// outcome, so it counts even if the record has failed once more since the replay has seen it.
func (n note) wakes(f *failure) bool {
	answers, _ := lastHeader(n.raw.Headers, headerAnswers)
	isLateReplay := string(answers) == strconv.Itoa(f.capture.Failures-1) && isNewStamp(n.stamp(), f.stamp)
	return n.kind == noteWake && (string(answers) == strconv.Itoa(f.capture.Failures) || isLateReplay)
}

// woken returns f without the rest of its wait, and with stamp unless that is empty.
func (f *failure) woken(stamp []kgo.RecordHeader) *failure {
	next := *f
	next.capture = new(*f.capture)
	next.capture.Wait, next.capture.NotBefore = 0, time.Time{}
	if len(stamp) > 0 {
		next.stamp = stamp
	}
	return &next
}

// parkedByHand returns the failure headers for a record that a person has had parked. No call has failed since f, so
// the copy keeps its error, and with that its group.
func (f *failure) parkedByHand(reason broker.Reason) *broker.Capture {
	c := f.woken(nil).capture
	c.Reason, c.RefusedSince, c.Exhausted = reason, time.Time{}, false
	return c
}

// noteOf returns the owner's note about a record that waits until due.
func (s *session) noteOf(position string, f *failure, due time.Time) *kgo.Record {
	kind := noteRetry
	if f.isHeld {
		kind = noteHold
	}
	out := newNote(s.topology.own[holdTopic].name, kind, position)
	out.Headers = record{headers: out.Headers}.withStamp(f).withCapture(f.capture).headers
	if f.failedAlone {
		out.Headers = appendHeader(out.Headers, headerAlone, "true")
	}
	if f.isKept {
		out.Headers = appendHeader(out.Headers, headerKept, "true")
	}
	if f.mayRunEarly {
		out.Headers = appendHeader(out.Headers, headerEarly, "true")
	}
	if left := time.Until(due); left > 0 {
		out.Headers = appendHeader(out.Headers, headerDelay, (left + time.Millisecond - 1).Milliseconds())
	}
	return out
}

func (s *session) warnIfUnnoted(err error) {
	if err != nil && s.ctx.Err() == nil {
		s.notices.warn("a failed record waits without a note, so operators do not see it, and a restart resets its attempts: %v", err)
	}
}

// noteReader follows the hold topic while the session has records that wait in place.
type noteReader struct {
	session *session
	wake    signal

	log  *partitionLog // nil while it does not follow
	next int64

	renewAt time.Time // when to look for old notes again

	outcomes map[string]*heldOutcome // by position; the session's lock guards it
}

// awaitsNotes reports whether e may have failed under an earlier owner, whose notes are not read yet. Once they are, it
// makes e wait as they say. The session's lock is held.
func (r *noteReader) awaitsNotes(p *partition, e *entry, now time.Time) bool {
	if !e.isInherited || e.key == "" && !r.session.keepsFailures() {
		return false
	}
	if !p.hasNotes {
		if p.needsNotesSince.IsZero() || e.raw.Timestamp.Before(p.needsNotesSince) {
			p.needsNotesSince = e.raw.Timestamp
		}
		r.wake.raise()
		return true
	}
	notes := slices.DeleteFunc(e.notes, func(n note) bool { return n.position != positionOf(e.raw) }) // of a deleted topic
	e.isInherited, e.notes = false, nil
	for _, n := range notes {
		if f, due := n.failure(r.session.sub.Queue, now); f != nil && !n.isRequest() {
			p.block(e, f, due)
			e.noteFailure(n.raw.Timestamp)
		}
	}
	for _, n := range notes { // afterwards, since a request may have come during the last call
		p.paged.obey(e, n, now)
	}
	return false
}

// inherit applies a note to a record in the pages. Those are many, so only requests are kept until all notes are read.
func (ks *pagedKeys) inherit(e *entry, n note, queue string, now time.Time) {
	if n.isRequest() {
		e.keepNote(n)
	} else if noted, _ := lastHeader(n.raw.Headers, broker.HeaderQueue); string(noted) == queue {
		f, due := n.wait(now)
		e.waitAfter(ks.packFailure(f, n.raw.Headers), due)
		e.heldSince, e.pagedAt = time.Time{}, n.position // only the last note counts
		e.noteFailure(n.raw.Timestamp)
	}
}

// keepNote keeps the last note of each key.
func (e *entry) keepNote(n note) {
	n.raw = cloneRecord(n.raw)
	e.notes = append(slices.DeleteFunc(e.notes, func(other note) bool { return string(other.raw.Key) == string(n.raw.Key) }), n)
}

// endInheritance is called when all notes of the earlier owner are read.
func (ks *pagedKeys) endInheritance(now time.Time) {
	for offset, e := range ks.failed {
		for _, n := range e.notes {
			if n.position == e.pagedAt {
				ks.obey(e, n, now)
			}
		}
		if e.isInherited, e.notes = false, nil; e.failure == nil {
			delete(ks.failed, offset)
		}
	}
}

// obey applies an operator's note to e, which may be in the pages.
func (ks *pagedKeys) obey(e *entry, n note, now time.Time) {
	switch f := ks.failureOf(e); {
	case f == nil:
	case n.kind == notePark:
		e.isParkedByHand, e.due = true, now
	case n.wakes(f):
		e.waitAfter(f.woken(n.stamp()), now)
	}
}

func (r *noteReader) run() {
	s := r.session
	for {
		select {
		case <-r.wake:
		case <-time.After(notePollInterval):
		case <-s.Done():
			return
		}
		since, loading, isNeeded := r.wanted()
		if len(loading) > 0 || !isNeeded {
			r.log = nil
		}
		if !isNeeded {
			continue
		}
		if err := r.read(since); err != nil && s.ctx.Err() == nil {
			r.log = nil
			s.notices.warn("the notes about failed records cannot be read, so their attempts may start again, and resume does not reach them: %v", err)
		}
		s.mu.Lock()
		for _, p := range loading {
			p.hasNotes = true
			p.paged.endInheritance(time.Now())
			s.commits.dueNow()
		}
		renewed := r.renew(time.Now())
		s.mu.Unlock()
		s.warnIfUnnoted(s.broker.producer.sendAll(renewed))
	}
}

// wanted returns the partitions that wait for their notes, and from when on to read if the reader starts anew.
func (r *noteReader) wanted() (since time.Time, loading []*partition, isNeeded bool) {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	since = time.Now().Add(-time.Minute) // before any note that an operator can have answered since the last poll
	r.forgetOldOutcomes()
	isNeeded = len(r.outcomes) > 0
	for _, p := range s.assigned.partitions {
		isNeeded = isNeeded || len(p.blockers)+len(p.paged.failed) > 0
		if p.hasNotes || p.needsNotesSince.IsZero() {
			continue
		}
		isNeeded, loading = true, append(loading, p)
		since = slices.MinFunc([]time.Time{since, p.needsNotesSince}, time.Time.Compare)
	}
	if len(loading) > 0 {
		since = since.Add(-noteClockSkew)
	}
	return since, loading, isNeeded
}

// read applies the notes up to the end of the hold topic.
func (r *noteReader) read(since time.Time) error {
	s := r.session
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stalled := time.AfterFunc(noteLoadTimeout, cancel)
	defer stalled.Stop()
	if r.log == nil {
		topic := s.topology.own[holdTopic].name
		logs, err := s.broker.logs.list(ctx, topic)
		if err != nil || len(logs) == 0 {
			return err
		}
		starts, err := s.broker.logs.offsetsSince(ctx, topic, since)
		if err != nil {
			return err
		}
		r.log, r.next = logs[replayPartition], starts[replayPartition]
		r.log.fetchBytes = noteFetchBytes
		if r.next < 0 {
			r.next = r.log.to
		}
	}
	return s.broker.logs.readToEnd(ctx, r.log, &r.next, func(raw *kgo.Record) {
		stalled.Reset(noteLoadTimeout)
		if n, isNote := readNote(raw); isNote {
			s.applyNote(n)
		}
	})
}

func (s *session) applyNote(n note) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.kind == noteWake {
		s.notes.answerLate(n.position, n.stamp())
	}
	p := s.assigned.partition(n.partitionID)
	if p == nil {
		return
	}
	paged := p.paged.failed[n.offset]
	switch e := cmp.Or(paged, p.findOpen(n.offset)); {
	case e == nil:
	case e.isInherited && e == paged:
		p.paged.inherit(e, n, s.sub.Queue, time.Now())
	case e.isInherited: // until the record is read
		e.keepNote(n)
	case n.isRequest() && n.position == e.position():
		p.paged.obey(e, n, time.Now())
		s.commits.dueNow()
	}
}

// findOpen returns the open record of the commit at an offset, or nil.
func (p *partition) findOpen(offset int64) *entry {
	i, _ := slices.BinarySearchFunc(p.open, offset, func(e *entry, offset int64) int { return cmp.Compare(e.offset, offset) })
	if i == len(p.open) || p.open[i].offset != offset || p.open[i].settled {
		return nil
	}
	return p.open[i]
}

// renew returns new notes for the records that have waited for long. The session's lock is held.
func (r *noteReader) renew(now time.Time) (notes []*kgo.Record) {
	s := r.session
	if now.Before(r.renewAt) {
		return nil
	}
	for _, p := range s.assigned.partitions {
		for e := range p.failedRecords() {
			if len(notes) < maxRenewals && now.Sub(e.notedAt) > noteRenewal && e.due.Sub(now) > time.Minute { // otherwise a newer one may be on its way
				e.notedAt = now
				if f := p.paged.failureOf(e); f != nil {
					notes = append(notes, s.noteOf(e.position(), f, e.due))
				}
			}
		}
	}
	if len(notes) < maxRenewals {
		r.renewAt = now.Add(time.Minute)
	}
	return notes
}

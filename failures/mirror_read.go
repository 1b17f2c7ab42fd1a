package failures

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file copies the messages of one queue into the temporary store of a [Mirror], and leaves them on the broker. It
// also decides when to read a queue again. Start with [mirroredQueue.read].

type readRequest struct {
	consent bool // a person accepts the read's side effects

	// A scan cannot see the messages that other clients have, or that the broker delays. Only the broker's statistics
	// count those, and they lag. statisticsDue is how long to wait for them. If it is zero, they are not asked.
	statisticsDue time.Time
}

// refresh reads the queue, and records an error in its state.
func (q *mirroredQueue) refresh(ctx context.Context, request readRequest) {
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	if err := q.read(ctx, request); err != nil {
		q.update(func(s *mirrorState) {
			s.Problem = sanitize(err.Error(), maxNote)
			s.lastReadFailed = true
		})
	}
}

// read brings the copy of the queue up to date with one scan, unless that needs a consent which the request lacks.
func (q *mirroredQueue) read(ctx context.Context, request readRequest) error {
	described, err := readcost.Inspect(ctx, q.driver, q.queue)
	if err != nil && !errors.Is(err, broker.ErrMissing) { // a deleted queue is empty
		return err
	}
	source := q.snapshot().source
	unavailable := 0 // the messages that other clients have, or that the broker delays
	if !request.statisticsDue.IsZero() {
		unavailable, _ = described.Hidden(ctx, request.statisticsDue)
	}
	sideEffect, needsConsent := source.sideEffect(ctx, described)
	skip := needsConsent && !described.Empty() && !request.consent
	q.update(func(s *mirrorState) {
		s.Messages = described.Messages + unavailable
		s.Newer = 0
		s.SideEffect = sideEffect
		s.NeedsConsent = skip
		s.Problem = ""
		s.lastReadFailed = false
	})
	r := &mirrorRead{
		mirroredQueue: q,
		check:         source.Check,
		unmetCopies:   map[string][]int64{},
		began:         time.Now().UTC(),
		unavailable:   unavailable,
		room:          q.mirror.roomFor(q),
	}
	if err := r.begin(ctx, sideEffect); err != nil || skip {
		return err
	}
	// The estimate reports a scan that meets fewer messages than were counted, unless the driver knows that it missed
	// none.
	estimate := sift.Estimate{Messages: described.Messages}
	if described.Approximate {
		described.Messages = 0 // this becomes the scan's limit, and an approximate count must not end it early
	}
	if !described.Empty() {
		ctx := readcost.WithSession(ctx)
		const mayScanTwice = false
		endSession := readcost.Begin(ctx, mayScanTwice)
		result, err := q.driver.Sift(ctx, q.queue, broker.SiftOptions{Limit: described.Messages, Exhaustive: estimate.Dismiss}, r.add)
		warnings, lossErr := endSession() // gives the messages back to the broker
		if err != nil {
			return err
		}
		q.update(func(s *mirrorState) {
			s.Messages = max(described.Messages, r.seen) + unavailable
			s.Problem = estimate.Incomplete(result)
			s.SideEffect = strings.TrimSuffix(strings.Join(append(warnings, sideEffect), "; "), "; ")
		})
		// Giving the messages back has failed, and some may be lost. Their copies may be all that is left of them, so
		// skip finish, which removes copies.
		if lossErr != nil {
			q.logger.Error("a read has cost messages", "error", lossErr)
			return errors.Join(lossErr, r.flush(ctx))
		}
	}
	return r.finish(ctx, described.Depth)
}

// mirrorRead is one scan that brings the copy of a queue up to date. It stores the messages that are new, and at its
// end removes the copies of those that it has not met.
type mirrorRead struct {
	*mirroredQueue
	check       func(*broker.Stored) error // see [MirrorSource].Check
	began       time.Time
	unmetCopies map[string][]int64 // the numbers of the waiting copies that the scan has not met yet, by digest
	batch       []incomingMessage  // new messages that are not stored yet
	rule        sensitive.Rule     // which messages are secret: sensitive_keys, with the other spellings of its queues

	batchBytes int

	seen        int // the messages that it has met, except live work; one in several parts counts for each
	secrets     int // those of seen that it has left out, because they match sensitive_keys
	liveWork    int // those that it has left out, because they record no failure and may be live work
	unavailable int // those that it cannot meet, because another client has them or the broker delays them

	room  readAllowance
	bytes int  // of the messages seen
	full  bool // it has run out of room
}

// begin stores the read's side effect, and loads the digests of the copies that earlier reads have made.
func (r *mirrorRead) begin(ctx context.Context, sideEffect string) error {
	return r.db.write(ctx, "listing copies", func(t *tx) error {
		t.SaveSettingText(sideEffectKey(r.queueID), sideEffect)
		r.rule = secretnames.Widen(ctx, secretRule(t), r.driver)
		if r.snapshot().ReadAt.IsZero() { // this is the first read, so there are no copies
			return nil
		}
		var seq int64
		var digest []byte
		t.Each(`SELECT seq, digest FROM {messages} m WHERE place = $1
			AND NOT EXISTS (SELECT 1 FROM {states} s WHERE s.seq = m.seq AND s.state <> 'waiting') ORDER BY seq`,
			sqlArgs{r.queueID}, sqlArgs{&seq, &digest}, func() { r.unmetCopies[string(digest)] = append(r.unmetCopies[string(digest)], seq) })
		return nil
	})
}

// add is the scan's callback, which adds a new message to the batch. The result keep stays the zero action, which
// leaves the message in its queue.
func (r *mirrorRead) add(ctx context.Context, m *broker.Stored) (keep broker.Action, err error) {
	if r.check != nil {
		err := r.check(m)
		if _, live := errors.AsType[*queues.LiveWorkError](err); live {
			return r.skipLiveWork(), nil
		}
		if err != nil {
			return keep, err
		}
	}
	size := copySize(m)
	r.full = r.seen >= r.room.messages || r.bytes+size > r.room.bytes
	if r.full {
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	r.seen += 1 + m.MoreParts // the broker counts each part of a message that was sent in several
	r.bytes += size
	incoming := withScanDigest(m)
	if seqs := r.unmetCopies[incoming.digest]; len(seqs) > 0 { // the store has its copy already
		r.unmetCopies[incoming.digest] = seqs[1:]
		return keep, nil
	}
	incoming.envelope = envelope.Append(nil, m)
	r.batch = append(r.batch, incoming)
	r.batchBytes += len(incoming.envelope) + len(m.Message.Body)
	if batchLimits.Full(len(r.batch), r.batchBytes) {
		err = r.flush(ctx)
	}
	return keep, err
}

// skipLiveWork leaves out a message that has no record of a failure, and so may be live work. It ends the scan once
// these outnumber the others by a batch, so that a long backlog of live work is not read to its end.
func (r *mirrorRead) skipLiveWork() broker.Action {
	r.liveWork++
	if r.liveWork > r.seen+batchLimits.Messages {
		return broker.Action{Verb: broker.VerbStop}
	}
	return broker.Action{}
}

// dropSecretsByName takes the messages out of the batch that match sensitive_keys, also by another spelling of their
// queue's name. Looking up a spelling can take a request to the broker, so this comes before the transaction of flush.
func (r *mirrorRead) dropSecretsByName() {
	size := len(r.batch)
	r.batch = slices.DeleteFunc(r.batch, func(m incomingMessage) bool { return moves.IsSecret(r.rule, m.Stored) })
	r.secrets += size - len(r.batch)
}

// flush stores the batch, except for the messages that match sensitive_keys, and updates the queue's state.
func (r *mirrorRead) flush(ctx context.Context) error {
	r.dropSecretsByName()
	err := r.db.writeWithLock(ctx, failuredb.LockArrivals, "copying messages", func(t *tx) error {
		const maybeDuplicate = false
		seq := t.Counters[counterArrived]
		rule := secretRule(t) // it may have changed since the scan began
		var rows []sqlArgs
		for _, m := range r.batch {
			if moves.IsSecret(rule, m.Stored) {
				r.secrets++
				continue
			}
			seq++
			rows = append(rows, m.row(t, seq, r.queueID, maybeDuplicate))
		}
		t.Insert("messages", messageColumns, rows)
		t.SetCounter(counterArrived, seq)
		return nil
	})
	r.batch = nil
	r.batchBytes = 0
	r.update(func(s *mirrorState) {
		s.Read = r.seen - r.secrets
		s.Live = r.liveWork
		s.ReadAt = r.began
		s.bytes = r.bytes
	})
	return err
}

// finish ends a scan that has succeeded. It says why the copy may be incomplete, and removes the copies that the scan
// has not met.
func (r *mirrorRead) finish(ctx context.Context, depth broker.Depth) error {
	if err := r.flush(ctx); err != nil {
		return err
	}
	r.update(func(s *mirrorState) {
		switch {
		case r.full:
			s.Problem = "serve has no room for a copy of the rest: holdfast parked and holdfast replay work on any number"
		case r.liveWork > 0:
			s.Problem = "it seems to have live work: messages with no record of a failure are left out. If they have failed, list the queue under unchecked_dead_letters"
		case r.unavailable > 0:
			s.Problem = "another client has " + textfmt.Count(r.unavailable, "message") + " of this queue, or the broker delays them: refresh later"
		case r.seen < depth.Messages || depth.Consumers > 0:
			s.Problem = "another client, such as a replay or holdfast serve, may have messages of this queue"
		case r.secrets > 0:
			s.Problem = "messages that match sensitive_keys are left out"
		}
	})
	gone := slices.Concat(slices.Collect(maps.Values(r.unmetCopies))...)
	for seqs := range slices.Chunk(gone, batchLimits.Messages) {
		if err := r.db.write(ctx, "removing copies", func(t *tx) error {
			removeCopies(t, seqs)
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// removeCopies removes the copies of messages that have left their queue. It keeps those that an open plan has
// selected, or that a plan has dealt with, because the plan reports on them.
func removeCopies(t *tx, candidates []int64) {
	planOf := owningPlans(t, candidates)
	change := bucketCounts{}
	var seqs []int64
	for _, m := range loadStates(t, candidates) {
		if m.state == Waiting && planOf[m.seq] == nil {
			seqs = append(seqs, m.seq)
			change[m.stateBucket]--
		}
	}
	if len(seqs) == 0 {
		return
	}
	for _, table := range []string{"{messages}", "{facts}", "{states}"} {
		t.Exec(`DELETE FROM `+table+` WHERE seq = ANY($1)`, seqs)
	}
	change.apply(t)
	t.SetCounter(counterRemoved, t.Counters[counterRemoved]+int64(len(seqs)))
}

package failures

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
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
	err := r.storeBatch(ctx)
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

func (r *mirrorRead) storeBatch(ctx context.Context) error {
	first, err := r.mirror.reserveNumbers(ctx, len(r.batch))
	if err != nil {
		return fmt.Errorf("cannot number the copies: %w", err)
	}
	return r.db.writeWithLock(ctx, failuredb.LockArrivals, "copying messages", func(t *tx) error {
		const maybeDuplicate = false
		skipNumbersBelow(t, first)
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

// The copies of a [Mirror] may be outdated. This section renews the copies of a few queues for a caller who waits for
// them: an alarm that names its error, or the question before a replay. It reads only where that is harmless.

// sampleRequest asks [Mirror.readLoop] to bring the copies of some queues up to date, where that is harmless.
type sampleRequest struct {
	brokerName string
	queues     []string
	done       chan []int64 // gets the ids of the queues whose copies are then current

	// byPerson has a queue read however long it is. A read for an alarm skips long queues, because each alarm repeats
	// it.
	byPerson bool
}

// ReadIfHarmless brings the copies of some queues of one broker up to date, however long they are. It leaves out a
// queue whose read has any side effect, or that may have live work. It waits for the reads, which go on if ctx ends
// first. [Mirror.Status] then says what the copy lacks.
func (m *Mirror) ReadIfHarmless(ctx context.Context, brokerName string, queues []string) {
	m.awaitSample(ctx, sampleRequest{brokerName: brokerName, queues: queues, byPerson: true})
}

// sampleErrors returns the most frequent error among the newest dead letters of an incident, for its notification.
// sampleSize is how many to look at. If ctx ends, it returns nothing, and the read goes on.
func (m *Mirror) sampleErrors(ctx context.Context, e *incident.Entry, sampleSize int64) (sample errorSample) {
	queueIDs := m.awaitSample(ctx, sampleRequest{brokerName: e.Sources[0].Broker, queues: e.DeadLetterQueues})
	if len(queueIDs) == 0 {
		return sample
	}
	_ = m.store.db.read(ctx, "reading titles", func(t *tx) error { // if this fails, the alarm names no error
		if group, isAtLeastHalf := mostFrequentRecentGroup(t, queueIDs, e, sampleSize); group != "" {
			t.asTeam(e.Team, func() { sample.Title = notifiedTitle(t, group) })
			sample.isAtLeastHalf = isAtLeastHalf
		}
		return nil
	})
	return sample
}

// awaitSample sends a request, and returns the ids of the queues whose copies are current. It returns nil if ctx ends
// first.
func (m *Mirror) awaitSample(ctx context.Context, request sampleRequest) (current []int64) {
	request.done = make(chan []int64, 1)
	select {
	case m.samples <- request:
	case <-ctx.Done():
		return nil
	}
	select {
	case current = <-request.done:
	case <-ctx.Done():
	}
	return current
}

// followServersList takes the server's latest list of queues. The server reports its own errors. A temporary mirror
// would have to list the whole broker, so it keeps its list until a refresh.
func (m *Mirror) followServersList(ctx context.Context) {
	if !m.Temporary() {
		_ = m.findQueues(ctx)
	}
}

// answerSample answers a [sampleRequest].
func (m *Mirror) answerSample(ctx context.Context, request sampleRequest) {
	m.followServersList(ctx)
	var current []int64
	for _, q := range m.allQueues() {
		if q.brokerName != request.brokerName || !slices.Contains(request.queues, q.queue) {
			continue
		}
		described, counted := q.count(ctx)
		switch {
		case !counted: // do not read it; its copy may still be recent enough
		case request.byPerson:
			q.readIfOutdated(ctx, described)
		case !q.wasJustRead():
			q.readUnattended(ctx, described)
		}
		if q.wasJustRead() {
			current = append(current, q.queueID)
		}
	}
	if m.store.CatchUp(ctx) != nil {
		current = nil
	}
	request.done <- current
}

// readIfOutdated reads a queue of any length whose copy is outdated, unless the read has a side effect, or the queue
// may have live work.
func (q *mirroredQueue) readIfOutdated(ctx context.Context, described readcost.Queue) {
	state := q.snapshot()
	isOutdated := described.Messages != state.Messages || state.Newer > 0 || state.lastReadFailed
	if isOutdated && !state.mayHaveLiveWork() && described.IsHarmlessToRead(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

// wasJustRead reports whether the copy is complete and a few seconds old. An alarm may have several receivers, and one
// read then serves them all.
func (q *mirroredQueue) wasJustRead() bool {
	s := q.snapshot()
	return time.Since(s.ReadAt) <= deadLetterTitleTimeout && s.Problem == "" && !s.NeedsConsent
}

// mostFrequentRecentGroup returns the most frequent group among the newest waiting messages of some queues, and whether
// at least half of them have it. For a team's incident it does not count the messages of other teams, which a shared
// queue may have.
func mostFrequentRecentGroup(t *tx, queueIDs []int64, e *incident.Entry, sampleSize int64) (id string, isAtLeastHalf bool) {
	var groups, queues []string
	var group, queue string
	t.Each(`SELECT g.root, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id
		WHERE b.place = ANY($1) AND s.state = 'waiting' ORDER BY s.seq DESC LIMIT $2`, sqlArgs{queueIDs, sampleSize}, sqlArgs{&group, &queue}, func() {
		groups = append(groups, group)
		queues = append(queues, queue)
	})
	counts := map[string]int64{}
	for i, group := range groups {
		if e.Team == "" || t.teamOf(Source{e.Sources[0].Broker, queues[i]}) == e.Team {
			counts[group]++
		}
	}
	return mostFrequent(counts)
}

// This section has what a [Mirror] does without being asked. While somebody looks at its pages, it counts the queues,
// to show that the copies are outdated, and reads them again where that is harmless.

const (
	// A mirror counts its queues every recountInterval, until visitDuration after a visit.
	recountInterval = 10 * time.Second
	visitDuration   = 30 * time.Second
	maxRecounted    = 200 // queues in one round

	// rereadPause is the least time between the reads of a queue for an open page, because each read hides messages
	// from other readers for a moment.
	rereadPause = time.Minute

	// maxUnattendedMessages is the length of the longest queue that is read without a person's request.
	maxUnattendedMessages = 10_000

	// These bound all queues of a mirror together, unless it is temporary.
	maxCopiedMessages = 100_000
	maxCopiedBytes    = 256 << 20
)

// NewMirror returns a mirror, and its temporary store, for failure queues whose messages the server leaves on the
// broker. The server's notifications then name the errors in those queues. It exists for holdfast serve. Call it before
// [Server.Run], and run the mirror too.
//
// copies must be a new database. If the first broker has no Policy, the mirror takes that of the server's
// [ServerConfig]. It does not read the policy that is stored in the server's database. For a Temporary mirror, it also
// returns the error of the first Find.
func (s *Server) NewMirror(ctx context.Context, copies Database, brokers ...MirrorConfig) (*Mirror, *Store, error) {
	if len(brokers) == 0 {
		return nil, nil, errorf(ErrInvalid, "a mirror needs a broker")
	}
	if brokers[0].Policy == nil && s.config.policy != nil {
		brokers = slices.Clone(brokers)
		brokers[0].Policy = s.config.policy.forMirror()
	}
	m, err := newMirror(ctx, New(copies).WithFormats(s.store.db.formats), brokers)
	if err != nil {
		return nil, nil, err
	}
	s.restores.onlyWatches = true // tells the detector of restored backups that the server leaves messages on the broker
	// Link the temporary store to the server's own, for [Store.Durable].
	linked := m.store.db
	linked.serverDB = &s.store.db
	m.store = storeOn(linked)
	s.incidents.mirror = m
	if m.Temporary() { // it has no alarms, so nothing is read for them
		return m, m.store, m.prepareFirstRead(ctx)
	}
	s.incidents.texts.mirror = m
	return m, m.store, nil
}

// forMirror returns the policy without its retention of waiting messages, because a mirror must not forget what the
// broker still has.
func (p Policy) forMirror() *Policy {
	var forEver time.Duration
	p.KeepWaiting = forEver
	p.Teams = slices.Clone(p.Teams)
	for i := range p.Teams {
		p.Teams[i].KeepWaiting = forEver
	}
	return &p
}

// Visit says that somebody is looking at the copy. The mirror then counts newer messages for a while. It does not
// block.
func (m *Mirror) Visit() { m.visitedAt.Store(time.Now().Unix()) }

func (m *Mirror) isVisited() bool {
	return time.Since(time.Unix(m.visitedAt.Load(), 0)) < visitDuration
}

// recount counts the queues to find out which copies are outdated, beginning with the one that was counted longest ago.
// It also renews those copies, where that is harmless.
func (m *Mirror) recount(ctx context.Context) {
	m.followServersList(ctx)
	due := slices.DeleteFunc(slices.Clone(m.allQueues()), func(q *mirroredQueue) bool {
		state := q.snapshot()
		// Skip a queue if the server's latest list shows no change.
		return !m.Temporary() && state.source.Messages == state.Messages && state.Newer == 0
	})
	slices.SortStableFunc(due, func(a, b *mirroredQueue) int { return a.countedAt.Compare(b.countedAt) })
	began := time.Now()
	for _, q := range due[:min(len(due), maxRecounted)] {
		if time.Since(began) > recountInterval/2 { // a person's refresh may be waiting
			break
		}
		described, counted := q.count(ctx)
		state := q.snapshot()
		if counted && described.Messages != state.Messages && time.Since(state.ReadAt) > rereadPause {
			q.readUnattended(ctx, described)
		}
	}
	_ = m.store.CatchUp(ctx) // groups the new copies; the mirror's server tries again, and reports an error
}

// count asks the broker how many messages the queue has, without taking any, and records how many are newer than the
// copy. It reports false if it cannot count now.
func (q *mirroredQueue) count(ctx context.Context) (described readcost.Queue, counted bool) {
	if !q.scanMu.TryLock() { // a plan's scan has some of the messages, so the count would be too low
		return described, false
	}
	defer q.scanMu.Unlock()
	q.countedAt = time.Now()
	described, err := readcost.Describe(ctx, q.driver, q.queue)
	if err != nil {
		return described, false
	}
	q.recordCount(ctx, described)
	return described, true
}

// recordCount records how many messages are newer than the copy. If the copy has just become outdated, or there is none
// yet, it also records what a read would cost.
func (q *mirroredQueue) recordCount(ctx context.Context, described readcost.Queue) {
	before := q.snapshot()
	count := described.Messages
	// Some brokers cannot count without taking messages, so the server's count may be the better one.
	if described.Approximate && !q.mirror.Temporary() && !before.hasOutdatedCount() {
		count = max(count, before.source.Messages)
	}
	newer := max(count-before.Messages, 0)
	sideEffect := before.SideEffect
	needsConsent := before.NeedsConsent
	becameOutdated := newer > 0 && before.Newer == 0
	if becameOutdated || before.ReadAt.IsZero() {
		sideEffect, needsConsent = before.source.sideEffect(ctx, described)
	}
	q.update(func(s *mirrorState) {
		s.Newer = newer
		s.SideEffect = sideEffect
		s.NeedsConsent = needsConsent
	})
}

// hasOutdatedCount reports whether the server's count, source.Messages, may include messages that the mirror knows to
// be gone. On Pub/Sub the next count is minutes away.
func (s mirrorState) hasOutdatedCount() bool {
	at := s.source.CountedAt
	if at.IsZero() {
		return false
	}
	return at.Before(s.removedAt) || at.Before(s.ReadAt)
}

// readUnattended reads a queue without a person's request, if the queue is small and the read is harmless. It leaves
// alone a queue that may have live work.
func (q *mirroredQueue) readUnattended(ctx context.Context, described readcost.Queue) {
	if q.snapshot().mayHaveLiveWork() {
		return
	}
	isSmall := described.Messages <= maxUnattendedMessages && !described.Approximate
	if isSmall && described.AllowsSample(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

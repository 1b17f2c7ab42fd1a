package failures

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// This file has what a [Mirror] does without being asked. While somebody looks at its pages, it counts the queues, to show
// that the copies are outdated. The mirror inside holdfast serve also reads them again, where that is harmless.

const (
	// A mirror counts its queues every recountInterval, until visitLasts after a visit.
	recountInterval = 10 * time.Second
	visitLasts      = 30 * time.Second
	maxRecounted    = 200 // queues in one round

	// rereadPause is the least time between the reads of a queue for an open page, because each read hides messages
	// from other readers for a moment.
	rereadPause = time.Minute

	// These bound the mirror of [Server.NewMirror].
	maxUnattended     = 10_000    // messages in a queue that it reads without a person's request
	maxCopiedMessages = 100_000   // in all its queues together
	maxCopiedBytes    = 256 << 20 // likewise
)

// NewMirror returns a mirror, and its temporary store, for failure queues whose messages the server leaves on the
// broker. The server's notifications then name the errors in those queues. It exists for holdfast serve. Call it before
// [Server.Run], and run the mirror too.
//
// copies must be a new database. Each Find must return at once. The Policy of the first broker may be nil, to follow
// the server's.
func (s *Server) NewMirror(ctx context.Context, copies Database, brokers ...MirrorConfig) (*Mirror, *Store, error) {
	if len(brokers) == 0 {
		return nil, nil, errorf(ErrInvalid, "a mirror needs a broker")
	}
	m, err := newMirror(ctx, New(copies), brokers)
	if err != nil {
		return nil, nil, err
	}
	m.unattended = true
	s.incidents.texts.mirror = m
	s.restores.onlyWatches = true
	linked := m.store.db // see [Store.Lasting]
	linked.ofServer = &s.store.db
	m.store = storeOn(linked)
	return m, m.store, nil
}

// Visit says that somebody is looking at the copy. The mirror then counts newer messages for a while. It does not block.
func (m *Mirror) Visit() { m.visitedAt.Store(time.Now().Unix()) }

func (m *Mirror) isVisited() bool { return time.Since(time.Unix(m.visitedAt.Load(), 0)) < visitLasts }

// recount counts the queues to find out which copies are outdated, beginning with the one that was counted longest ago.
// An unattended mirror also renews those copies, where that is harmless.
func (m *Mirror) recount(ctx context.Context) {
	if m.unattended {
		_ = m.findQueues(ctx) // the list comes from the server, which reports its own errors
	}
	due := slices.DeleteFunc(slices.Clone(m.allQueues()), func(q *mirroredQueue) bool {
		state := q.snapshot()
		// The server's own count shows that most queues are unchanged.
		return m.unattended && state.source.Messages == state.Messages && state.Newer == 0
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
	q.noteCount(ctx, described)
	return described, true
}

func (q *mirroredQueue) noteCount(ctx context.Context, described readcost.Queue) {
	before := q.snapshot()
	count := described.Messages
	if described.Approximate && q.mirror.unattended && !before.hasOutdatedCount() { // some brokers cannot count without a read
		count = max(count, before.source.Messages)
	}
	newer := max(count-before.Messages, 0)
	if newer > 0 && before.Newer == 0 || before.ReadAt.IsZero() {
		before.SideEffect, before.NeedsConsent = before.source.sideEffect(ctx, described)
	}
	q.update(func(s *mirrorState) {
		s.Newer = newer
		s.SideEffect = before.SideEffect
		s.NeedsConsent = before.NeedsConsent
	})
}

// hasOutdatedCount reports whether the server's count, source.Messages, may include messages that the mirror knows to
// be gone. On Pub/Sub the next count is minutes away.
func (s mirrorState) hasOutdatedCount() bool {
	at := s.source.CountedAt
	return !at.IsZero() && (at.Before(s.removedAt) || at.Before(s.ReadAt))
}

// readUnattended lets an unattended mirror read a queue without a person's request, if the queue is small and the read
// is harmless. It leaves alone a queue that may have live work.
func (q *mirroredQueue) readUnattended(ctx context.Context, described readcost.Queue) {
	isSmall := described.Messages <= maxUnattended && !described.Approximate
	if q.mirror.unattended && q.snapshot().source.Check == nil && isSmall && described.AllowsSample(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

// sampleRequest asks [Mirror.readLoop] to bring the copies of some queues up to date, where that is harmless.
type sampleRequest struct {
	brokerName string
	queues     []string
	done       chan []int64 // gets the ids of the queues whose copies are then current

	// byPerson lifts the limit on a queue's length. That limit exists because each alarm repeats its read.
	byPerson bool
}

// ReadIfHarmless brings the copies of some queues of one broker up to date, however long they are. It leaves out a queue
// whose read has any side effect, or that may have live work. It waits for the reads, which go on if ctx ends first.
// [Mirror.Status] then says what the copy lacks.
func (m *Mirror) ReadIfHarmless(ctx context.Context, brokerName string, queues []string) {
	m.awaitSample(ctx, sampleRequest{brokerName: brokerName, queues: queues, byPerson: true})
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

// readIfOutdated reads a queue of any length whose copy is outdated, unless the read has a side effect, or the queue
// may have live work.
func (q *mirroredQueue) readIfOutdated(ctx context.Context, described readcost.Queue) {
	state := q.snapshot()
	isOutdated := described.Messages != state.Messages || state.Newer > 0 || state.failed
	if isOutdated && state.source.Check == nil && described.IsHarmlessToRead(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

// sample answers a [sampleRequest].
func (m *Mirror) sample(ctx context.Context, request sampleRequest) {
	if m.unattended { // for any other mirror, this would list the whole broker
		_ = m.findQueues(ctx) // the list comes from the server, which reports its own errors
	}
	var current []int64
	for _, q := range m.allQueues() {
		if q.brokerName != request.brokerName || !slices.Contains(request.queues, q.queue) {
			continue
		}
		switch described, counted := q.count(ctx); {
		case !counted:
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

// wasJustRead reports whether the copy is complete and a few seconds old. An alarm may have several receivers, and one
// read then serves them all.
func (q *mirroredQueue) wasJustRead() bool {
	s := q.snapshot()
	return time.Since(s.ReadAt) <= deadLetterTitleTimeout && s.Problem == "" && !s.NeedsConsent
}

// sampleErrors returns the most frequent error among the newest dead letters of an incident, for its notification.
// newest is how many to look at. If ctx ends, it returns nothing, and the read goes on.
func (m *Mirror) sampleErrors(ctx context.Context, e *incident.Entry, newest int64) (sample errorSample) {
	queueIDs := m.awaitSample(ctx, sampleRequest{brokerName: e.Sources[0].Broker, queues: e.DeadLetterQueues})
	if len(queueIDs) == 0 {
		return sample
	}
	_ = m.store.db.read(ctx, "reading titles", func(t *tx) error { // if this fails, the alarm names no error
		if group, isMain := newestGroup(t, queueIDs, e, newest); group != "" {
			t.asTeam(e.Team, func() { sample.Title = notifiedTitle(t, group) })
			sample.isMain = isMain
		}
		return nil
	})
	return sample
}

// newestGroup returns the most frequent group among the newest waiting messages of some queues, and whether at least
// half of them have it. For a team's incident it does not count the messages of other teams, which a shared queue may
// have.
func newestGroup(t *tx, queueIDs []int64, e *incident.Entry, newest int64) (id string, isMain bool) {
	var groups, queues []string
	var group, queue string
	t.Each(`SELECT g.root, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id
		WHERE b.place = ANY($1) AND s.state = 'waiting' ORDER BY s.seq DESC LIMIT $2`, sqlArgs{queueIDs, newest}, sqlArgs{&group, &queue}, func() {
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

// mirrorRoom is how much one read may copy.
type mirrorRoom struct{ messages, bytes int }

// roomFor returns how much a read of q may copy. In an unattended mirror, that is what the other queues leave of its
// limits.
func (m *Mirror) roomFor(q *mirroredQueue) mirrorRoom {
	if !m.unattended {
		return mirrorRoom{math.MaxInt, math.MaxInt}
	}
	room := mirrorRoom{maxCopiedMessages, maxCopiedBytes}
	for _, other := range m.allQueues() {
		if s := other.snapshot(); other != q {
			room.messages -= s.Read
			room.bytes -= s.bytes
		}
	}
	return room
}

// copySize estimates the bytes that a stored copy of m takes. It includes the headers, which may have a stack trace.
func copySize(m *broker.Stored) int {
	size := len(m.Message.Body)
	for name, value := range m.Message.Headers {
		switch value := value.(type) {
		case string:
			size += len(name) + len(value)
		case []byte:
			size += len(name) + len(value)
		default:
			size += len(name) + len(fmt.Sprint(value))
		}
	}
	return size
}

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

// This file has what a mirror does without being asked.

const (
	// A mirror counts its queues every recountInterval, until visitLasts after a visit.
	recountInterval = 10 * time.Second
	visitLasts      = 30 * time.Second
	maxRecounted    = 200

	// A read hides messages from other readers for a moment, so an open page repeats it only after rereadPause.
	rereadPause = time.Minute

	// These bound the copy beside a server. It reads no longer queue than maxUnattended unless a person asks.
	maxUnattended     = 10_000
	maxCopiedMessages = 100_000
	maxCopiedBytes    = 256 << 20
)

// NewMirror returns a mirror of queues that the server does not take, and its store. copies must be a new database. The
// server's notifications then name the errors in those queues. Each Find must return at once, and the first Policy may be nil
// to follow the server's. It is for holdfast serve. Call it before [Server.Run], and run the mirror too.
func (s *Server) NewMirror(ctx context.Context, copies Database, brokers ...MirrorConfig) (*Mirror, *Store, error) {
	if len(brokers) == 0 {
		return nil, nil, errorf(ErrInvalid, "a mirror needs a broker")
	}
	m, err := newMirror(ctx, New(copies), brokers)
	if err != nil {
		return nil, nil, err
	}
	m.besideServer = true
	s.incidents.texts.mirror = m
	s.restores.onlyWatches = true
	linked := m.store.db
	linked.ofServer = &s.store.db
	m.store = storeOn(linked)
	return m, m.store, nil
}

// Visit says that somebody is looking at the copy. The mirror then counts newer messages for a while. It does not block.
func (m *Mirror) Visit() { m.visitedAt.Store(time.Now().Unix()) }

func (m *Mirror) isVisited() bool { return time.Since(time.Unix(m.visitedAt.Load(), 0)) < visitLasts }

// recount finds out which copies are outdated. Beside a server it also renews them, where that is harmless.
func (m *Mirror) recount(ctx context.Context) {
	if m.besideServer {
		_ = m.findQueues(ctx) // the server's list says what it lacks
	}
	due := slices.DeleteFunc(slices.Clone(m.allQueues()), func(q *mirroredQueue) bool {
		s := q.snapshot()
		return m.besideServer && s.source.Messages == s.Messages && s.Newer == 0
	})
	slices.SortStableFunc(due, func(a, b *mirroredQueue) int { return a.countedAt.Compare(b.countedAt) })
	began := time.Now()
	for _, q := range due[:min(len(due), maxRecounted)] {
		if time.Since(began) > recountInterval/2 { // a person's refresh may be waiting
			break
		}
		described, counted := q.count(ctx)
		s := q.snapshot()
		if counted && described.Messages != s.Messages && time.Since(s.ReadAt) > rereadPause {
			q.readUnattended(ctx, described)
		}
	}
	_ = m.store.CatchUp(ctx) // the mirror's server reports it
}

// count takes no message.
func (q *mirroredQueue) count(ctx context.Context) (described readcost.Queue, counted bool) {
	if !q.scanMu.TryLock() { // a plan has some of its messages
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
	s := q.snapshot()
	count := described.Messages
	if described.Approximate && q.mirror.besideServer && !s.hasOutdatedCount() { // it may not count without taking messages
		count = max(count, s.source.Messages)
	}
	newer := max(count-s.Messages, 0)
	if newer > 0 && s.Newer == 0 || s.ReadAt.IsZero() {
		s.SideEffect, s.NeedsConsent = s.source.sideEffect(ctx, described)
	}
	q.update(func(now *mirrorState) {
		now.Newer = newer
		now.SideEffect = s.SideEffect
		now.NeedsConsent = s.NeedsConsent
	})
}

// hasOutdatedCount reports whether the server's count may include messages that the mirror knows to be gone. On Pub/Sub
// the next count is minutes away.
func (s mirrorState) hasOutdatedCount() bool {
	at := s.source.CountedAt
	return !at.IsZero() && (at.Before(s.removedAt) || at.Before(s.ReadAt))
}

// readUnattended does nothing unless the read is harmless. It also leaves alone a queue that may have live work.
func (q *mirroredQueue) readUnattended(ctx context.Context, described readcost.Queue) {
	isSmall := described.Messages <= maxUnattended && !described.Approximate
	if q.mirror.besideServer && q.snapshot().source.Check == nil && isSmall && described.AllowsSample(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

// sampleRequest asks for the newest dead letters of some queues. done gets the queues whose copies have them.
type sampleRequest struct {
	brokerName string
	queues     []string
	done       chan []int64

	// byPerson lifts the bounds on a queue's length, which are for the reads that each alarm repeats.
	byPerson bool
}

// ReadIfHarmless brings the copies of some queues of one broker up to date, however long they are. It leaves out a queue
// whose read has any side effect, or that may have live work. It waits for the reads, which go on if ctx ends first.
// [Mirror.Status] then says what the copy lacks.
func (m *Mirror) ReadIfHarmless(ctx context.Context, brokerName string, queues []string) {
	m.awaitSample(ctx, sampleRequest{brokerName: brokerName, queues: queues, byPerson: true})
}

// awaitSample returns nothing if ctx ends first.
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

func (q *mirroredQueue) readIfOutdated(ctx context.Context, described readcost.Queue) {
	s := q.snapshot()
	isOutdated := described.Messages != s.Messages || s.Newer > 0 || s.failed
	if isOutdated && s.source.Check == nil && described.IsHarmlessToRead(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

func (m *Mirror) sample(ctx context.Context, request sampleRequest) {
	if m.besideServer { // otherwise it would list the whole broker
		_ = m.findQueues(ctx) // the server's list says what it lacks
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

// wasJustRead spares the other receivers of an alarm a read of their own.
func (q *mirroredQueue) wasJustRead() bool {
	s := q.snapshot()
	return time.Since(s.ReadAt) <= deadLetterTitleTimeout && s.Problem == "" && !s.NeedsConsent
}

// sampleErrors reads the newest dead letters of an incident. If ctx ends, the read goes on.
func (m *Mirror) sampleErrors(ctx context.Context, e *incident.Entry, newest int64) (sample errorSample) {
	places := m.awaitSample(ctx, sampleRequest{brokerName: e.Sources[0].Broker, queues: e.DeadLetterQueues})
	if len(places) == 0 {
		return sample
	}
	_ = m.store.db.read(ctx, "reading titles", func(t *tx) error { // the alarm does without its error
		if group, isMain := newestGroup(t, places, e, newest); group != "" {
			t.asTeam(e.Team, func() { sample.Title = notifiedTitle(t, group) })
			sample.isMain = isMain
		}
		return nil
	})
	return sample
}

// newestGroup leaves out the messages of other teams, which a shared queue may have.
func newestGroup(t *tx, places []int64, e *incident.Entry, newest int64) (id string, isMain bool) {
	var groups, queues []string
	var group, queue string
	t.Each(`SELECT g.root, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id
		WHERE b.place = ANY($1) AND s.state = 'waiting' ORDER BY s.seq DESC LIMIT $2`, sqlArgs{places, newest}, sqlArgs{&group, &queue}, func() {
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

func (m *Mirror) roomFor(q *mirroredQueue) mirrorRoom {
	if !m.besideServer {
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

// copySize is about what a message takes as a copy. Its headers may have a stack trace.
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

package failures

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// This section has what a [Mirror] does without being asked. While somebody looks at its pages, it counts the queues,
// to show that the copies are outdated. The mirror inside holdfast serve, which is called unattended, also reads them
// again, where that is harmless.

const (
	// A mirror counts its queues every recountInterval, until visitDuration after a visit.
	recountInterval = 10 * time.Second
	visitDuration   = 30 * time.Second
	maxRecounted    = 200 // queues in one round

	// rereadPause is the least time between the reads of a queue for an open page, because each read hides messages
	// from other readers for a moment.
	rereadPause = time.Minute

	// These bound the mirror of [Server.NewMirror].
	maxUnattendedMessages = 10_000    // messages in a queue that it reads without a person's request
	maxCopiedMessages     = 100_000   // in all its queues together
	maxCopiedBytes        = 256 << 20 // likewise
)

// NewMirror returns a mirror, and its temporary store, for failure queues whose messages the server leaves on the
// broker. The server's notifications then name the errors in those queues. It exists for holdfast serve. Call it before
// [Server.Run], and run the mirror too.
//
// copies must be a new database. Each Find must return at once. If the first broker has no Policy, the mirror takes
// that of the server's [ServerConfig]. It does not read the policy that is stored in the server's database.
func (s *Server) NewMirror(ctx context.Context, copies Database, brokers ...MirrorConfig) (*Mirror, *Store, error) {
	if len(brokers) == 0 {
		return nil, nil, errorf(ErrInvalid, "a mirror needs a broker")
	}
	if brokers[0].Policy == nil && s.policy != nil {
		brokers = slices.Clone(brokers)
		brokers[0].Policy = s.policy.forMirror()
	}
	m, err := newMirror(ctx, New(copies), brokers)
	if err != nil {
		return nil, nil, err
	}
	m.unattended = true
	s.incidents.texts.mirror = m
	s.restores.onlyWatches = true // tells the detector of restored backups that the server leaves messages on the broker
	// Link the temporary store to the server's own, for [Store.Durable].
	linked := m.store.db
	linked.serverDB = &s.store.db
	m.store = storeOn(linked)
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
// An unattended mirror also renews those copies, where that is harmless.
func (m *Mirror) recount(ctx context.Context) {
	if m.unattended {
		_ = m.findQueues(ctx) // the list comes from the server, which reports its own errors
	}
	due := slices.DeleteFunc(slices.Clone(m.allQueues()), func(q *mirroredQueue) bool {
		state := q.snapshot()
		// An unattended mirror skips a queue if the server's own count shows no change.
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
	q.recordCount(ctx, described)
	return described, true
}

// recordCount records how many messages are newer than the copy. If the copy has just become outdated, or there is none
// yet, it also records what a read would cost.
func (q *mirroredQueue) recordCount(ctx context.Context, described readcost.Queue) {
	before := q.snapshot()
	count := described.Messages
	// Some brokers cannot count without taking messages, so the server's count may be the better one.
	if described.Approximate && q.mirror.unattended && !before.hasOutdatedCount() {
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

// readUnattended lets an unattended mirror read a queue without a person's request, if the queue is small and the read
// is harmless. It leaves alone a queue that may have live work.
func (q *mirroredQueue) readUnattended(ctx context.Context, described readcost.Queue) {
	if !q.mirror.unattended || q.snapshot().mayHaveLiveWork() {
		return
	}
	isSmall := described.Messages <= maxUnattendedMessages && !described.Approximate
	if isSmall && described.AllowsSample(ctx) {
		q.refresh(ctx, readRequest{})
	}
}

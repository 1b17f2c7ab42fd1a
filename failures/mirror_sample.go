package failures

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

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

// answerSample answers a [sampleRequest].
func (m *Mirror) answerSample(ctx context.Context, request sampleRequest) {
	// The mirror inside serve gets its list of queues from the server, which reports its own errors. Any other mirror
	// would have to list the whole broker, so it keeps its list.
	if m.unattended {
		_ = m.findQueues(ctx)
	}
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

package failures

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// Some consumers publish a failed message to their dead-letter queue themselves, and drop its headers. A replayed copy
// then comes back "unmarked", without its replay id. [recoverReplayID] finds an equal stored message for it, and this
// section has what else can be done. [editedCopies] recognises a copy that a plan has edited, and
// [trialView.unexplainedFailures] suspects unmarked copies when a queue has unusually many failures.

const (
	// editMemory is how long after a plan a new failure may be one of its edited copies.
	editMemory = 24 * time.Hour

	// maxComparedCopies is how many of a plan's edited copies are rebuilt, to compare new failures with them.
	maxComparedCopies = 100

	// A queue's usual rate of failures is taken from this many minutes. The query leaves out messages that are more
	// than usualMessages older than the plan's newest.
	usualMinutes  = 9
	usualMessages = 20_000
)

// mayHaveEditIn reports whether a message that failed in queue at that time may be an edited copy of this plan, whose
// outcome is still unknown.
func (p *planRecord) mayHaveEditIn(queue string, at time.Time) bool {
	if p.Kind != Replay || !p.edits() || at.Before(p.MadeAt) {
		return false
	}
	lacksOutcomes := p.Fates[Sent]+p.Fates[NoNews]+p.InDoubt > 0 || p.hasUnsettledItems()
	sentRecently := p.Stage.Active() || at.Sub(p.ChangedAt) < editMemory
	return lacksOutcomes && sentRecently && slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Queue == queue })
}

// editedCopies finds the replay id of an edited copy from its body. The search index cannot, because it has only the
// body of the original. The map has the replay ids by target queue, and then by a digest of the body's values
// ([outcome.Values]). A queue's entry is filled at its first use.
type editedCopies map[string]map[string][]string

// take returns the replay id of the edited copy that has the same body as a new failure, or "". It returns each id only
// once, because an edit can make several copies equal.
func (c editedCopies) take(t *tx, failed *parsedMessage) string {
	if outcome.Identity(failed.Stored) == "" {
		return ""
	}
	queue := failed.entry.OriginQueue
	if c[queue] == nil {
		c[queue] = map[string][]string{}
		for _, p := range queryPlans(t, `WHERE open OR id > (SELECT max(id) FROM {plans}) - $1 ORDER BY id DESC`, watchedPlans) {
			if p.mayHaveEditIn(queue, t.Now) {
				c.add(t, p, queue)
			}
		}
	}
	if len(c[queue]) == 0 {
		return ""
	}
	values := outcome.Values(triage.AsReplayed(failed.Stored))
	ids := c[queue][values]
	if len(ids) == 0 {
		return ""
	}
	c[queue][values] = ids[1:]
	return ids[0]
}

// add rebuilds the copies that a plan has sent to queue since its trial began, and whose failure is not stored yet.
func (c editedCopies) add(t *tx, p *planRecord, queue string) {
	p.loadEdit(t)
	b := &actionBuilder{planRecord: p}
	// The column "again" has the number under which a failed copy was stored.
	items := p.items(t, `seq > $2 AND seq <= $3 AND again = 0 AND mark <> $4 ORDER BY seq LIMIT $5`, p.Trial.After, p.Reserved, string(Refused), maxComparedCopies)
	for _, it := range withStates(t, items) {
		if p.Targets[it.target].Queue != queue || !p.mayHaveSent(it) || it.message.state == Done {
			continue
		}
		for _, m := range b.loadPlanned(t, []int64{it.seq}) {
			if sent := p.copyOf(m.unedited().Stored); sent != nil {
				values := outcome.Values(sent)
				c[queue][values] = append(c[queue][values], b.replayIDFor(m))
			}
		}
	}
}

// mayKeepEdit reports whether m may be an edited copy of another plan that came back unmarked. Its original is not
// known then, so a replay would send that edit again.
func (pb *planBuilder) mayKeepEdit(t *tx, m *parsedMessage) bool {
	from := m.unedited()
	if pb.Kind != Replay || !outcome.MayBeUnmarkedCopy(from.Stored) {
		return false
	}
	if pb.earlierEdits == nil { // the append makes it non-nil even if there are none, so the query runs once
		editing := queryPlans(t, `WHERE id <> $1 AND (record LIKE $2 OR record LIKE $3)`, pb.ID, likePlanWithChanges, likePlanWithEdit)
		pb.earlierEdits = append([]*planRecord{}, editing...)
	}
	return slices.ContainsFunc(pb.earlierEdits, func(p *planRecord) bool {
		// unmarked has the plan and the original of each failed copy that was recognised.
		isKnownCopy := pb.originals.unmarked[from.seq].plan == p.ID
		return isKnownCopy || p.mayHaveEditIn(m.entry.OriginQueue, from.arrivedAt)
	})
}

// failuresOfQueue ends a query for the messages that have failed in the queue $1, and have a number above $2.
const failuresOfQueue = ` FROM {facts} f JOIN {states} s ON s.seq = f.seq JOIN {bins} b ON b.id = s.bin WHERE b.queue = $1 AND f.seq > $2`

// unexplainedFailures looks for copies that have failed without being recognised. It returns a target queue and the
// number of its new failures, if two things are true: those may be unmarked copies, and there are so many more than
// usual that they would fail the [Trial]. Otherwise n is 0. It is also 0 once the trial has had any outcome, or if a
// person has waived the trial.
func (p trialView) unexplainedFailures(t *tx, since time.Time) (queue string, n int64) {
	// Heard counts the copies that have had an outcome.
	if p.Trial.Heard > 0 || p.Trial.Waived {
		return "", 0
	}
	for _, target := range p.Targets {
		// The new failures come after p.Newest, the newest message that the plan has considered.
		seqs := queryColumn[int64](t, `SELECT f.seq`+failuresOfQueue+` AND f.arrived_at >= $3 ORDER BY f.seq`, target.Queue, p.Newest, microsOf(since))
		if len(seqs) == 0 {
			continue
		}
		some, _ := loadBatch(t, seqs)
		if !slices.ContainsFunc(some, func(m storedMessage) bool { return outcome.MayBeUnmarkedCopy(m.Stored) }) {
			continue
		}
		usual := p.usualPerMinute(t, target.Queue, since) * t.Now.Sub(since).Minutes()
		excess := float64(len(seqs)) - usual - 2*math.Sqrt(usual) // up to two standard deviations may be chance
		exceedsTolerance := excess*sentPerToleratedFailure > float64(p.Trial.Sent)
		if exceedsTolerance {
			return target.Queue, int64(len(seqs))
		}
	}
	return "", 0
}

// usualPerMinute returns how many messages usually fail in a queue in a minute. It takes the median, so that the burst
// which is being replayed does not count as usual.
func (p trialView) usualPerMinute(t *tx, queue string, before time.Time) float64 {
	start := microsOf(before.Add(-usualMinutes * time.Minute))
	counts := make([]float64, usualMinutes)
	for _, at := range queryColumn[int64](t, `SELECT f.failed_at`+failuresOfQueue+` AND f.failed_at >= $3 AND f.failed_at < $4`, queue, p.Newest-usualMessages, start, microsOf(before)) {
		minute := (at - start) / time.Minute.Microseconds()
		counts[minute]++
	}
	slices.Sort(counts)
	return counts[usualMinutes/2]
}

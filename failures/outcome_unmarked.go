package failures

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file is about consumers that publish a failed copy themselves, without the headers of its replay.

const (
	// editMemory is how long after a plan a new failure may be one of its edited copies.
	editMemory = 24 * time.Hour

	// maxComparedCopies is how many copies of a plan are made again, to compare new failures with them.
	maxComparedCopies = 100

	// The usual rate of a queue is the median of usualMinutes, among the latest usualMessages of the store.
	usualMinutes  = 9
	usualMessages = 20_000
)

// mayHaveEditIn reports whether a failure in queue at that time may be an edited copy of which the plan has no news.
func (p *planRecord) mayHaveEditIn(queue string, at time.Time) bool {
	unheard := p.Fates[Sent]+p.Fates[NoNews]+p.InDoubt > 0 || p.hasUnsettledItems()
	recent := !at.Before(p.MadeAt) && (p.Stage.Active() || at.Sub(p.ChangedAt) < editMemory)
	return p.Kind == Replay && p.edits() && unheard && recent && slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Queue == queue })
}

// editedCopies has replay ids by queue and [outcome.Values]. The index has only the bodies of their originals.
type editedCopies map[string]map[string][]string

// take returns the replay id of the copy that r is, or "". It gives each id once, because an edit can make copies equal.
func (c editedCopies) take(t *tx, r *parsedMessage) string {
	if outcome.Identity(r.Stored) == "" {
		return ""
	}
	queue := r.entry.OriginQueue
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
	values := outcome.Values(triage.AsReplayed(r.Stored))
	ids := c[queue][values]
	if len(ids) == 0 {
		return ""
	}
	c[queue][values] = ids[1:]
	return ids[0]
}

func (c editedCopies) add(t *tx, p *planRecord, queue string) {
	p.loadEdit(t)
	b := &actionBuilder{planRecord: p}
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

// mayKeepEdit reports whether m may be an edited copy of another plan, although its original is not known.
func (pb *planBuilder) mayKeepEdit(t *tx, m *parsedMessage) bool {
	from := m.unedited()
	if pb.Kind != Replay || !outcome.MayBeUnmarkedCopy(from.Stored) {
		return false
	}
	if pb.earlierEdits == nil {
		pb.earlierEdits = append([]*planRecord{}, queryPlans(t, `WHERE id <> $1 AND (record LIKE $2 OR record LIKE $3)`, pb.ID, `%"changes":%`, `%"edit":%`)...)
	}
	return slices.ContainsFunc(pb.earlierEdits, func(p *planRecord) bool {
		return pb.originals.unmarked[from.seq].plan == p.ID || p.mayHaveEditIn(m.entry.OriginQueue, from.arrivedAt)
	})
}

const failuresOfQueue = ` FROM {facts} f JOIN {states} s ON s.seq = f.seq JOIN {bins} b ON b.id = s.bin WHERE b.queue = $1 AND f.seq > $2`

// unexplainedFailures returns a target that has had more new failures than usual, if they may be copies, and their number.
func (p trialView) unexplainedFailures(t *tx, since time.Time) (queue string, n int64) {
	if p.Trial.Heard > 0 || p.Trial.Waived {
		return "", 0
	}
	for _, target := range p.Targets {
		seqs := queryColumn[int64](t, `SELECT f.seq`+failuresOfQueue+` AND f.arrived_at >= $3 ORDER BY f.seq`, target.Queue, p.Newest, microsOf(since))
		if len(seqs) == 0 {
			continue
		}
		some, _ := loadBatch(t, seqs)
		if !slices.ContainsFunc(some, func(m storedMessage) bool { return outcome.MayBeUnmarkedCopy(m.Stored) }) {
			continue
		}
		usual := p.usualPerMinute(t, target.Queue, since) * t.Now.Sub(since).Minutes()
		excess := float64(len(seqs)) - usual - 2*math.Sqrt(usual) // two standard deviations are chance
		if excess*sentPerToleratedFailure > float64(p.Trial.Sent) {
			return target.Queue, int64(len(seqs))
		}
	}
	return "", 0
}

// usualPerMinute takes the median, so that the burst that is being replayed does not count as usual.
func (p trialView) usualPerMinute(t *tx, queue string, before time.Time) float64 {
	start := microsOf(before.Add(-usualMinutes * time.Minute))
	counts := make([]float64, usualMinutes)
	for _, at := range queryColumn[int64](t, `SELECT f.failed_at`+failuresOfQueue+` AND f.failed_at >= $3 AND f.failed_at < $4`, queue, p.Newest-usualMessages, start, microsOf(before)) {
		counts[(at-start)/time.Minute.Microseconds()]++
	}
	slices.Sort(counts)
	return counts[usualMinutes/2]
}

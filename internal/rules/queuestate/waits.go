package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// waits measures how long the messages of a queue have waited. They can wait in several parts of the queue, and each
// part has its own [backlog].
type waits struct {
	CountedAt time.Time `json:",omitzero"` // the poll that has last updated the backlogs

	// Inherited is the start of a wait that goes on after a gap between polls, or after an upgrade of Holdfast. It is
	// set only until [waits.applyInherited] has dated the oldest messages back to it.
	Inherited time.Time `json:",omitzero"`

	BeforeGap beforeGap `json:",omitzero"`

	Queue      backlog     `json:",omitzero"` // the queue itself, unless it has partitions
	Partitions []partition `json:",omitempty"`
	Overdue    backlog     `json:",omitzero"` // retries that the broker should have returned to the queue by now
	Requeued   backlog     `json:",omitzero"` // one stand-in message while some are requeued again and again

	RequeuedAt time.Time `json:",omitzero"` // the last poll that found many requeues
	LostAt     time.Time `json:",omitzero"` // when retention was last seen to have deleted unread records

	// UsualInFlight is the usual number of unacknowledged messages, on a broker that counts no acknowledgements.
	UsualInFlight int64 `json:",omitempty"`

	// Overtaken is how many messages consumers keep while they finish later ones, as Celery keeps scheduled tasks. To
	// find those, UnsettledAtSuccess has the number of unacknowledged messages at an earlier poll with successes.
	Overtaken          int64 `json:",omitempty"`
	UnsettledAtSuccess int64 `json:",omitempty"`
}

// beforeGap is the start of a wait, and the broker's count of acknowledgements, before a long gap between polls.
type beforeGap struct {
	Since    time.Time
	Finished optional.Count `json:",omitzero"`
}

// bridgeGap takes the first counters after a gap between polls. If nothing was finished during the gap, the wait from
// before it goes on.
func (w *waits) bridgeGap(finished optional.Count) {
	duringGap := finished.Since(w.BeforeGap.Finished)
	if duringGap == optional.Counted(0) {
		w.Inherited = w.BeforeGap.Since
	}
	w.BeforeGap = beforeGap{}
}

// partition is the backlog of one Kafka partition, with its numbers at the last poll. See [flow.Partition].
type partition struct {
	backlog
	Name             string
	Owner            string         `json:",omitempty"`
	Offset, Finished optional.Count `json:",omitzero"`  // both are absent if the group has no commit
	FirstEnd         int64          `json:",omitempty"` // the partition's end offset when it was first polled
	Blocked          int64          `json:",omitempty"` // the records that wait behind an open transaction
	BehindKey        int64          `json:",omitempty"`
	Deleted          int64          `json:",omitempty"`
	CommittedAt      int64          `json:",omitempty"` // when its count of finished records last grew, as Unix time
	FullSince        time.Time      `json:",omitzero"`  // since when blocked keys have filled its ledger at each poll

	age time.Duration // of its first unfinished record, if a command has read that
}

// queuePart is one of the backlogs of a queue. partition is nil unless the backlog is that of a partition.
type queuePart struct {
	*backlog
	partition *partition
}

func (w *waits) parts() []queuePart {
	all := []queuePart{{backlog: &w.Queue}, {backlog: &w.Overdue}, {backlog: &w.Requeued}}
	for i := range w.Partitions {
		all = append(all, queuePart{&w.Partitions[i].backlog, &w.Partitions[i]})
	}
	return all
}

// longest is the wait of the oldest unfinished message. It ends at the last poll, since nothing is known of the time
// after that.
func (w *waits) longest() (wait time.Duration) {
	for _, p := range w.parts() {
		wait = max(wait, p.wait(w.CountedAt))
	}
	return wait
}

// applyInherited dates the oldest messages of each backlog to Inherited, and clears that.
func (w *waits) applyInherited() {
	if w.Inherited.IsZero() {
		return
	}
	for _, p := range w.parts() {
		if len(p.Arrivals) > 0 {
			p.Arrivals[0].At = w.Inherited.Unix()
		}
	}
	w.Inherited = time.Time{}
}

// updatePartitions updates the backlog of each partition. A consumer group that has no commit in a partition may have
// started at its end, so only what has arrived since the first poll counts there. It returns how many older records it
// has left out.
func (w *waits) updatePartitions(seen []flow.Partition, poll pollInfo) (leftOut int64) {
	before := map[string]partition{}
	for _, p := range w.Partitions {
		before[p.Name] = p
	}
	w.Partitions = nil
	for _, current := range seen {
		p, known := before[current.Name]
		if !known {
			p = partition{Name: current.Name, FirstEnd: current.End}
		}
		size := current.Backlog
		if !current.Finished.Known() { // the group has no commit
			size = min(size, growth(p.FirstEnd, current.End))
		}
		leftOut += current.Backlog - size
		lostWaitingRecords := p.size()+p.BehindKey > 0 && current.Deleted > p.Deleted
		if lostWaitingRecords {
			w.LostAt = poll.now
		}
		p.update(size, current.Finished.Since(p.Finished), poll)
		if current.Finished.Since(p.Finished).Or(0) > 0 {
			p.CommittedAt = poll.now.Unix()
		}
		p.Finished = current.Finished
		p.Offset = current.Offset
		p.Owner = current.Owner
		p.age = current.Age
		p.Blocked = current.Blocked
		p.BehindKey = current.BehindKey
		p.Deleted = current.Deleted
		p.FullSince = earlier(p.FullSince, poll.now)
		if !current.IsFull {
			p.FullSince = time.Time{}
		}
		w.Partitions = append(w.Partitions, p)
	}
	return leftOut
}

// noteOvertaken updates Overtaken. Unacknowledged messages count as overtaken once the queue has nothing ready, and two
// polls with successes have found the same number of them. A slow consumer with a large prefetch differs: it has more
// each time.
func (w *waits) noteOvertaken(ready, unsettled int64, s step, alarmed bool) {
	w.Overtaken = min(w.Overtaken, unsettled)
	if s.Done == 0 {
		return
	}
	if ready == 0 && unsettled == w.UnsettledAtSuccess {
		w.Overtaken = unsettled
	}
	// During an alarm, this number may only fall. So messages that have piled up meanwhile still count as waiting.
	if !alarmed || unsettled < w.UnsettledAtSuccess {
		w.UnsettledAtSuccess = unsettled
	}
}

// guessTurnover guesses how many messages were finished, where the broker counts no acknowledgements and consumers take
// all that comes. While the number in flight varies as usual, it assumes that all messages of the last poll are
// finished. Otherwise the result is unknown. It also updates UsualInFlight.
func (w *waits) guessTurnover(inFlight int64, alarmed bool) optional.Count {
	before := w.Queue.size()
	if inFlight < before && !alarmed { // the number has fallen again, so it was a usual one
		w.UsualInFlight = max(before, w.UsualInFlight*9/10) // an older peak fades by a tenth
	}
	isUnchanged := inFlight == before // the consumers may still have the very same messages
	growsDuringAlarm := alarmed && inFlight > before
	isUnusuallyHigh := inFlight > w.UsualInFlight*5/4
	if isUnchanged || growsDuringAlarm || isUnusuallyHigh {
		return optional.Count{}
	}
	return optional.Counted(before)
}

// noteRequeues times a message that is requeued without end. Others may succeed meanwhile, so the queue's own backlog
// does not show its wait. Requeued therefore has one stand-in message while redeliveries are frequent.
func (w *waits) noteRequeues(s step, poll pollInfo) {
	// It takes threshold redeliveries since the last poll to begin, and a quarter of that to go on.
	threshold := max(s.Done, minFailures)
	goesOn := w.Requeued.size() > 0 && 4*s.requeued >= threshold
	if goesOn || s.requeued >= threshold {
		w.RequeuedAt = poll.now
	}
	// A busy broker may repeat old statistics, so a short time without requeues does not end an alarm.
	quietFor := poll.now.Sub(w.RequeuedAt)
	const maxStaleTime = stuckAfter
	mayBeStale := poll.alarmed && quietFor < maxStaleTime
	var standIns int64
	if quietFor == 0 || mayBeStale {
		standIns = 1
	}
	w.Requeued.update(standIns, optional.Counted(0), poll)
}

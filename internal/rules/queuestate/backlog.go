package queuestate

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// maxArrivals bounds the stored size of a backlog.
	maxArrivals = 16

	// A backlog is being worked off if it shrinks by minDrained messages, and fast enough to be gone within
	// maxDrainTime.
	minDrained   = 3
	maxDrainTime = 30 * time.Minute
)

// backlog estimates how long the unfinished messages of a queue or partition have waited. Brokers only give counts. So
// it records how many messages were new at each poll, and assumes that the oldest are finished first. Times are Unix
// seconds, since thousands of backlogs are stored.
type backlog struct {
	Arrivals []arrival `json:",omitempty"` // the unfinished messages, the oldest first

	MovedAt   int64 `json:",omitempty"` // when a message was last finished
	DrainedAt int64 `json:",omitempty"` // when the backlog was last seen being worked off

	// [backlog.noteDrain] sums these over a few polls: the backlog has shrunk by Shrunk messages in ShrunkFor seconds.
	Shrunk    int64   `json:",omitempty"`
	ShrunkFor float64 `json:",omitempty"`
}

// arrival is N messages that were counted at one poll, at the Unix time At.
type arrival struct{ At, N int64 }

func messagesIn(all []arrival) (n int64) {
	for _, a := range all {
		n += a.N
	}
	return n
}

func (b *backlog) size() int64 { return messagesIn(b.Arrivals) }

// since is when the oldest message was first seen, or zero if there is none.
func (b *backlog) since() time.Time {
	if len(b.Arrivals) == 0 {
		return time.Time{}
	}
	return time.Unix(b.Arrivals[0].At, 0).UTC()
}

func (b *backlog) wait(now time.Time) time.Duration {
	if len(b.Arrivals) == 0 {
		return 0
	}
	return max(now.Sub(b.since()), 0).Truncate(time.Second)
}

// stillSince is when a message was last finished, or when the oldest came, whichever is later.
func (b *backlog) stillSince() time.Time { return later(b.since(), time.Unix(b.MovedAt, 0).UTC()) }

// pollInfo is what all backlogs of a queue need to know about one poll.
type pollInfo struct {
	now     time.Time
	took    time.Duration // since the last poll
	limit   time.Duration // the max wait: how long a message may wait before the queue is late
	alarmed bool          // the queue's alarm is on
}

// update takes the backlog's new size, and how many messages were finished since the last poll, if the broker counts
// those. With that count, messages that vanish unfinished, as by a TTL, do not shorten the wait.
func (b *backlog) update(size int64, finished optional.Count, poll pollInfo) {
	sizeBefore := b.size()
	shrunk := max(sizeBefore-size, 0)
	oldestGone := finished.Or(shrunk)

	// Without a counter, only a smaller size shows work. If that pace would empty the queue within its max wait, the
	// wait begins anew. But this is a guess, which must not end an alarm.
	// The test is size/(shrunk/took) <= limit, without divisions.
	emptiesInTime := shrunk > 0 && float64(size)*poll.took.Seconds() <= float64(shrunk)*poll.limit.Seconds()
	if !finished.Known() && emptiesInTime && !poll.alarmed {
		oldestGone = sizeBefore
	}
	if oldestGone > 0 {
		b.MovedAt = poll.now.Unix()
	}
	b.noteDrain(size, min(shrunk, oldestGone), poll) // only the shrinking that finished messages explain
	b.trim(oldestGone, size)
	if arrived := size - b.size(); arrived > 0 {
		b.Arrivals = append(b.Arrivals, arrival{poll.now.Unix(), arrived})
	}
	b.mergeClosest()
	if size == 0 { // an empty backlog stores nothing
		*b = backlog{}
	}
}

// noteDrain sets DrainedAt if the backlog is being worked off. It sums several polls, because consumers of long jobs
// finish only a few between two polls.
func (b *backlog) noteDrain(size, drained int64, poll pollInfo) {
	b.Shrunk += drained
	b.ShrunkFor += poll.took.Seconds()
	hasEnough := b.Shrunk >= minDrained
	if hasEnough {
		secondsUntilEmpty := float64(size) / float64(b.Shrunk) * b.ShrunkFor
		if secondsUntilEmpty < maxDrainTime.Seconds() {
			b.DrainedAt = poll.now.Unix()
		}
	}
	hasGrown := size > b.size()
	if b.Shrunk == 0 || hasEnough || hasGrown { // begin a new sum
		b.Shrunk = 0
		b.ShrunkFor = 0
	}
}

// trim removes toDrop messages, the oldest first. Of the rest, it keeps the oldest for which there is room.
func (b *backlog) trim(toDrop, room int64) {
	var kept []arrival
	for _, a := range b.Arrivals {
		dropped := min(toDrop, a.N)
		toDrop -= dropped
		a.N = min(a.N-dropped, room)
		room -= a.N
		if a.N > 0 {
			kept = append(kept, a)
		}
	}
	b.Arrivals = kept
}

// mergeClosest merges one arrival into the next if there are more than maxArrivals. It picks the arrival whose
// neighbours are closest in time, and never the oldest. The merged one has the later time, so that a wait is not
// overstated.
func (b *backlog) mergeClosest() {
	all := b.Arrivals
	if len(all) <= maxArrivals {
		return
	}
	span := func(i int) int64 { return all[i+1].At - all[i-1].At }
	closest := 1
	for i := 2; i < len(all)-1; i++ {
		if span(i) < span(closest) {
			closest = i
		}
	}
	all[closest+1].N += all[closest].N
	b.Arrivals = slices.Delete(all, closest, closest+1)
}

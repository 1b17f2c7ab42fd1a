package queuestate

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// This file estimates how many messages a queue's consumers have processed, and how many have failed.
//
// Brokers count neither. They count deliveries and acknowledgements, and a consumer also acknowledges a failed message
// once it has copied it to a delay queue. So serve, the monitoring server, polls the counters, and compares each poll
// with the one before:
//
//	baseline  the counters at one poll
//	interval  how much they have grown between two polls
//	step      the successes and failures that explain an interval
//
// The counters of one poll are not read at the same instant, so one failure can be spread over two polls. What one poll
// cannot explain is carried over to the next. Start with [baseline.stepTo].
//
// The failure store keeps the exported fields as JSON. Renaming one changes a stored format.

const (
	// failuresPerSuccess is the ratio from which a queue counts as mostly failing. It is high, because each bad
	// message fails several times.
	failuresPerSuccess = 4

	// maxOwed bounds the failures that a poll carries over ([baseline.Owed]). If consumers have copied more failed
	// messages than that since the last poll, their number is the bound.
	maxOwed = 32

	// attemptsPerSeenFailure is how many attempts a failure stands for that a poll sees on JetStream's back consumer.
	// It fits the default backoff, whose first two delays are shorter than the time between polls.
	attemptsPerSeenFailure = 1.5

	// maxAttemptsPerSeenFailure replaces it while the source delivers too. The back consumer then has mostly retries,
	// and the source's acknowledgements show the successes, so the number can allow for any usual backoff.
	maxAttemptsPerSeenFailure = 10

	// rateWindow is how long a step counts towards the rates.
	rateWindow = time.Minute
)

// baseline is the broker's counters at one poll, and what that poll carries over to the next.
type baseline struct {
	flow.Sample
	At time.Time

	// DeadLetters is the total of the queue's dead letters so far.
	DeadLetters int64 `json:",omitempty"`

	// EarlyDeadLetters reached the store before the broker counted their deliveries. The next poll counts them again.
	EarlyDeadLetters int64 `json:",omitempty"`

	// LastTaken is how many deliveries ended in the interval before this poll, in success or failure. Their failures
	// may only show at the next poll.
	LastTaken int64 `json:",omitempty"`

	// Owed is how many failures were counted apart from their acknowledgements. If a run of failures is on, the next
	// poll subtracts them from its successes.
	Owed int64 `json:",omitempty"`

	// DroppedAt is the last poll at which most deliveries had vanished. A later poll that accounts for its deliveries
	// clears it. See [baseline.vanishedDeliveriesTo].
	DroppedAt time.Time `json:",omitzero"`

	// RedeliveredAt is the last poll at which the count of redeliveries had grown.
	RedeliveredAt time.Time `json:",omitzero"`
}

// interval is what the counters show between two polls.
type interval struct {
	acknowledged   int64
	rejected       int64 // delivered, and not acknowledged
	redelivered    int64
	copies         int64 // failed messages that a consumer has copied to another queue
	repeats        int64 // other acknowledgements that are known to follow a failure
	newDeadLetters int64 // first counted at this poll
	deadLetters    int64 // the new and the early ones, or the abandoned messages if those are more
	abandoned      int64 // messages that the broker will not deliver again
}

// step is what the consumers have done between two polls.
type step struct {
	At           time.Time
	Took         time.Duration
	Done, Failed int64 `json:",omitempty"`
	Backlog      int64 `json:",omitempty"`
	Arrived      int64 `json:",omitempty"`

	// Unexplained deliveries were not acknowledged, and have shown up nowhere.
	Unexplained int64 `json:",omitempty"`

	// Repeated counts redeliveries. Grown and Taken are the changes of the backlog, and of its unsettled part. Retrying
	// is the most messages that waited for the broker's own retry at either end.
	Repeated, Grown, Taken, Retrying int64 `json:",omitempty"`
	HadUnsettled                     bool  `json:",omitempty"` // at either end
	LostActive                       bool  `json:",omitempty"` // a consumer was active at its start, and none at its end

	deadLetters int64 // the part of Failed that was dead-lettered
	requeued    int64 // the part of Failed that was delivered again
	abandoned   int64 // messages that the broker will not deliver again
	extraCopies int64 // copies beyond the deliveries that ended in this step
}

// noteInFlight adds what two baselines, which may be nil, say of the messages that consumers have.
func (s *step) noteInFlight(last, next *baseline) {
	if last != nil && next != nil {
		s.Taken = next.Unsettled - last.Unsettled
		s.HadUnsettled = next.Unsettled+last.Unsettled > 0
		s.LostActive = last.Clients.Active.Or(0) > 0 && next.Clients.Active.Or(-1) == 0
		s.Retrying = max(last.Retrying, next.Retrying)
	}
}

// growth returns by how much to exceeds from, or 0 if it does not.
func growth(from, to int64) int64 { return max(to-from, 0) }

// stepTo estimates the successes and failures between the polls b and next. It also sets the fields of next that
// carry over to the following poll.
func (b *baseline) stepTo(next *baseline) step {
	seen := b.intervalTo(next)
	vanished, droppedAt := b.vanishedDeliveriesTo(next)

	// A rejected delivery has failed if it became a dead letter, came again, or vanished. Otherwise a handler may
	// still be working on it.
	requeuedOrVanished := min(max(seen.redelivered, vanished-seen.deadLetters), seen.rejected)
	failedRejections := seen.deadLetters + requeuedOrVanished
	ended := seen.acknowledged + min(seen.rejected, failedRejections)

	// Only a copy is sure to be a new failure. The store also gets old dead letters, and a replay also adds to the
	// delayed messages. So other signs count only as far as deliveries have ended, in this interval or the last.
	delayedWithoutCopy := max(next.DelayedOrHeld-b.DelayedOrHeld-seen.copies, 0)
	suspected := delayedWithoutCopy + failedRejections + seen.repeats
	confirmed := min(suspected, ended+b.LastTaken)
	failed := seen.copies + confirmed

	// This is negative if failures and their acknowledgements were counted at different polls.
	succeeded := ended - failed - b.Owed
	if b.Mark.Known() && b.Mark == next.Mark { // nothing was acknowledged, whatever the estimate says
		succeeded = min(succeeded, 0)
	}

	newlyUnsettled := growth(b.Unsettled, next.Unsettled)
	explainedRejections := failedRejections + next.Retrying + newlyUnsettled

	// Carry over the dead letters that no delivery has confirmed yet, and the failures beyond the ended deliveries.
	next.EarlyDeadLetters = min(suspected-confirmed, seen.newDeadLetters)
	next.LastTaken = ended
	next.Owed = min(max(-succeeded, 0), max(maxOwed, seen.copies))
	next.DroppedAt = droppedAt
	next.RedeliveredAt = b.RedeliveredAt
	if seen.redelivered > 0 {
		next.RedeliveredAt = next.At
	}

	return step{
		At:          next.At,
		Took:        next.At.Sub(b.At),
		Done:        max(succeeded, 0),
		Failed:      failed,
		Repeated:    seen.redelivered + min(growth(b.Repeats, next.Repeats), seen.acknowledged),
		Unexplained: max(seen.rejected-explainedRejections, 0),
		deadLetters: min(seen.deadLetters, failed),
		requeued:    min(seen.redelivered, seen.rejected),
		abandoned:   seen.abandoned,
		extraCopies: max(seen.copies-ended, 0),
	}
}

// intervalTo subtracts the counters of b from those of next, and evens out the differences between brokers.
func (b *baseline) intervalTo(next *baseline) interval {
	acknowledged := next.Finished.Since(b.Finished).Or(0)
	newDeadLetters := growth(b.DeadLetters, next.DeadLetters)
	seen := interval{
		acknowledged:   acknowledged,
		rejected:       max(next.Delivered-b.Delivered-acknowledged, 0),
		redelivered:    growth(b.Redelivered, next.Redelivered),
		copies:         growth(b.Copies, next.Copies),
		repeats:        growth(b.Repeats, next.Repeats),
		newDeadLetters: newDeadLetters,
		deadLetters:    newDeadLetters + b.EarlyDeadLetters,
	}

	if back := next.Back.Finished.Since(b.Back.Finished).Or(0); next.Back.AreRetries {
		// All that has come to the back consumer, or waits to do so, has failed.
		seen.acknowledged += back
		seen.copies = max(back+next.Back.Unfinished-b.Back.Unfinished+next.DelayedOrHeld-b.DelayedOrHeld, 0)
		seen.copies = min(seen.copies, seen.acknowledged)
	} else if next.FirstAttempts {
		seen.acknowledged += b.backAcknowledgementsTo(next, seen)
	}

	// JetStream announces some failures without counting them. The counters may show the same ones, so do not add.
	if next.Recent != nil {
		repeated, abandoned := next.Recent(next.At.Sub(b.At))
		seen.repeats = max(seen.repeats, min(repeated, seen.acknowledged))
		seen.deadLetters = max(seen.deadLetters, abandoned)
		seen.abandoned = abandoned
	}
	return seen
}

// backAcknowledgementsTo returns how many acknowledgements of JetStream's back consumer count beside the source's.
//
// That consumer delivers both retries and work that was published to the queue's name. A retry that fails again only
// replaces one waiting copy by another, so its acknowledgement would pass for a success, and must be left out. No
// counter has those, and short delays begin and end between two polls. So each failure that a poll does see stands for
// several acknowledgements. Without failures, all of them count.
func (b *baseline) backAcknowledgementsTo(next *baseline, seen interval) int64 {
	acknowledged := next.Back.Finished.Since(b.Back.Finished).Or(0)
	failures := seen.deadLetters
	if next.Back.FailedAfter != nil {
		failures += next.Back.FailedAfter(b.Back.AckFloor)
	}
	attempts := attemptsPerSeenFailure
	if seen.acknowledged > 0 {
		attempts = maxAttemptsPerSeenFailure
	}
	done := max(acknowledged-int64(math.Ceil(attempts*float64(failures))), 0)

	// The caller subtracts new failures from the acknowledgements, so add those that the source's do not explain.
	firstFailures := max(growth(b.DelayedOrHeld, next.DelayedOrHeld)+seen.deadLetters-seen.acknowledged, 0)
	stoppedWaiting := growth(next.DelayedOrHeld, b.DelayedOrHeld)
	return min(max(done+firstFailures, stoppedWaiting), acknowledged)
}

// vanishedDeliveriesTo counts the deliveries between b and next that have vanished: nobody has acknowledged them, and
// no consumer still has them. It also returns the value for next.DroppedAt.
//
// A few seem to vanish because the counters are read at different times, and a whole batch when a consumer restarts. So
// they count only if they are more than half of the deliveries, twice in a row.
func (b *baseline) vanishedDeliveriesTo(next *baseline) (vanished int64, droppedAt time.Time) {
	delivered := growth(b.Delivered, next.Delivered)
	acknowledged := next.Finished.Since(b.Finished).Or(0)
	acknowledgedOrInFlight := max(acknowledged+next.Unsettled-b.Unsettled, 0)

	switch {
	case delivered == 0 && acknowledgedOrInFlight == 0: // an idle interval does not break the row
		return 0, b.DroppedAt
	case delivered <= 2*acknowledgedOrInFlight:
		return 0, time.Time{}
	case next.At.Sub(b.DroppedAt) > maxPollGap: // the first in a row
		return 0, next.At
	default:
		return delivered - acknowledgedOrInFlight, next.At
	}
}

// dropsRejected reports whether the broker seems to delete the messages that consumers reject. Vanished deliveries
// do not show that if messages are also redelivered, as in a crash loop, or if some wait for a retry.
func (b *baseline) dropsRejected(now time.Time) bool {
	vanishedForGood := now.Sub(b.DroppedAt) < maxPollGap && now.Sub(b.RedeliveredAt) > maxPollGap
	return vanishedForGood && b.awaitingRetry() == 0
}

// awaitingRetry counts the messages that wait for another attempt, in Holdfast's queues or elsewhere.
func (b *baseline) awaitingRetry() int64 { return b.DelayedOrHeld + b.Retrying }

// awaitsFirstDelivery reports whether the queue has got messages, but has never delivered one. Until it does, RabbitMQ
// gives no count of acknowledgements.
func (b *baseline) awaitsFirstDelivery() bool {
	return !b.Finished.Known() && b.Published > 0 && b.Delivered == 0
}

package requeues

import (
	"time"

	"github.com/holdfast-mq/holdfast/topology"
)

// DelayedRetry is the setting with which a quorum queue of RabbitMQ 4.3 delays each rejected message, until its
// delivery limit ends the retries. The zero value means that a queue has no such bounded retries.
type DelayedRetry struct {
	shortestDelay, longestDelay time.Duration
	retries                     int64
}

// DelayedRetryOf reads the setting from a queue's arguments and policies. It accepts only the type "failed". The other
// types also delay a basic.nack, which does not count towards the limit, so a delayed message may then return for ever.
func DelayedRetryOf(q *topology.Queue) DelayedRetry {
	limit, _ := q.Number(topology.ArgDeliveryLimit)
	if q.Type != "quorum" || q.Text("x-delayed-retry-type") != "failed" || limit < 0 {
		return DelayedRetry{}
	}
	shortest, _ := q.Number("x-delayed-retry-min")
	longest, _ := q.Number("x-delayed-retry-max")
	return DelayedRetry{
		shortestDelay: time.Duration(shortest) * time.Millisecond,
		longestDelay:  time.Duration(max(shortest, longest)) * time.Millisecond,
		retries:       limit,
	}
}

// Total is the sum of a message's delays. Each is longer than the last by the shortest delay, up to the longest.
func (r DelayedRetry) Total() time.Duration {
	if !r.IsSet() {
		return 0
	}
	growing := min(r.retries, int64(r.longestDelay/r.shortestDelay))       // the retries before the delay stops growing
	whileGrowing := r.shortestDelay * time.Duration(growing*(growing+1)/2) // 1 + 2 + … + growing
	return whileGrowing + r.longestDelay*time.Duration(r.retries-growing)
}

// IsSet reports whether the queue has bounded retries.
func (r DelayedRetry) IsSet() bool { return r.shortestDelay > 0 }

// Redeliveries is what the statistics of a queue show for one period.
type Redeliveries struct {
	Count       int64
	Period      time.Duration
	MostDelayed int64 // the most messages that were delayed at one time
	Undelayed   int64 // the messages that are ready or unacknowledged now
}

// Explains reports whether the redeliveries can all be delayed retries. A message in a loop of nacks is never delayed,
// so there is no such loop if every message is delayed. Otherwise, each delayed message accounts for one redelivery in
// each delay.
func (r DelayedRetry) Explains(seen Redeliveries) bool {
	return AreDelayedRetries(r.shortestDelay, seen)
}

// ShortestDelay is 0 if the queue has no bounded retries.
func (r DelayedRetry) ShortestDelay() time.Duration { return r.shortestDelay }

// AreDelayedRetries is [DelayedRetry.Explains] for the setting with that shortest delay.
func AreDelayedRetries(shortestDelay time.Duration, seen Redeliveries) bool {
	if shortestDelay == 0 {
		return false
	}
	if seen.Undelayed == 0 {
		return true
	}
	const partialDelays = 2 // one at each end of the period
	delays := int64(seen.Period/shortestDelay) + partialDelays
	return seen.Count <= seen.MostDelayed*delays
}

package decide

// Policy and Facts are the inputs of every decision. A failed message usually goes on as a copy, whose failure headers
// (broker.Capture) record its past. A retry waits for a delay of the backoff, and spends an attempt. A message may have
// only so many holds: each counts as a lap. A turn is a later call for a message that a busy service has refused, and
// spends nothing. A parked message waits in a queue for a person. The brake pauses the consumer when most messages
// fail.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Policy has the consumer's settings, with their defaults, and fitted to the broker.
type Policy struct {
	Ladder        []time.Duration // the backoff: the delays between attempts
	Tries         int             // calls of the handler within one attempt
	Hold          time.Duration   // the length of a hold
	Laps          int             // the most holds of one message
	Crashes       int             // this many crashes park a message
	HoldExhausted bool            // hold a message after its last attempt, even if the handler works for others

	// ParkOnEvidence parks a message after its last attempt only if the service works for other messages, and otherwise
	// holds it. It is set unless the user has configured the backoff, a brake or what follows the last attempt, or
	// Request is set.
	ParkOnEvidence bool

	// BrakeProbesNew makes the brake judge the service by new messages, those that have not failed before. It is set
	// for the default brake, as opposed to one that the user has configured, except with StrictOrder, where new
	// messages may wait behind the failed one.
	BrakeProbesNew bool

	// BrakeIgnoresPoison makes the brake ignore messages that are themselves to blame ([Decision].Poison). It is set
	// with BrakeProbesNew, unless the user has listed sensitive keys, whose messages are discarded instead of parked.
	// If a wrong deploy blames every message, such a brake would not stop it. A replay then undoes the parks, but
	// nothing undoes the discards.
	BrakeIgnoresPoison bool

	HoldIsDefault bool // Hold has its default length
	Request       bool // the messages are requests, whose callers wait for a reply
	StrictOrder   bool // a failed message waits inside the consumer, and later ones with its key wait behind it
}

// Facts is what the consumer knows about one delivery.
type Facts struct {
	// The message.
	ID         string
	Key        string // the ordering key, or else the id
	Ordered    bool   // the consumer's setting OrderBy, or the broker's own key, gives it a position in an order
	KeepsPlace bool   // it waits for a retry or a hold ahead of the rest of its key
	Secret     bool   // it contains secrets, so it is discarded where it would be parked
	Oversize   bool   // the headers are too large for a delayed or held copy
	Unreadable bool   // no handler may get it, as when the client library could not decode it
	MustPark   bool   // it cannot wait behind its key any longer

	// Its past. A time is zero if nothing records it.
	Attempt        int           // this delivery's, from 1
	BaseAttempt    int           // the attempt in this copy's headers; if BrokerCounts, Attempt adds the redeliveries
	Lap            int           // holds so far
	LapJustSpent   bool          // it has spent a lap, and last failed within sameOutageWindow
	Crashes        int           // deliveries that ended without a settlement
	Unstamped      bool          // the last crash is not yet stamped, that is, written into a copy's headers
	RemainingDelay time.Duration // of a wait that takes several delays of the backoff: the part still to come
	RefusedSince   time.Time     // when it got its first turn
	FirstFailedAt  time.Time
	FailedAt       time.Time // the last failure before this delivery
	FailedAlone    bool      // see [broker.Settlement].FailedAlone
	HasLastError   bool      // its headers have the error of an earlier failure

	// The broker.
	BrokerCounts  bool // its own delivery count serves as the attempt, as on SQS
	Partitioned   bool // a consumer owns a share of the queue, as on Kafka
	Schedules     bool // it can time each copy, so a wait of any length takes only one
	CanDelay      bool // it can delay a retry
	CanHold       bool // a held copy could be returned to the message's queue
	CanStamp      bool // a copy could be put straight back on the message's queue
	CanKeep       bool // a retry for which no copy fits may wait in the consumer
	ReleaseCounts bool // it would count a plain release as a crash or an attempt

	// Only if BrokerCounts.
	InGroup       bool          // a redelivery keeps its place in its FIFO group or ordering key, and a copy does not
	Deliveries    int           // of this copy, with this one
	DeliveryLimit int           // after which the broker takes the message away, or 0
	KeepableFor   time.Duration // how long it can wait in the consumer, within the broker's limit on its lease

	// The running attempt.
	Try          int           // which call of the handler this is, from 1; 0 before the first
	Took         time.Duration // the duration of the last call
	Fingerprint  string        // on the last attempt: a hash that similar errors share
	NewError     bool          // on the last attempt: the error differs from the previous one
	Alone        bool          // its calls get a batch of their own
	WaitsInPlace bool          // it waits inside the consumer for an outage to end
	EarlyRun     bool          // it was held in its place, and runs before that hold is over, to test the service
	OutOfTime    bool          // there is no time for another try
	HandingOver  bool          // the consumer is leaving its Kafka group, because it cannot work
	Stopping     bool          // the consumer stops and its grace period is over: a failure proves nothing
}

// sameOutageWindow is how long an outage counts no further lap after a message has spent one. In that time the message
// may go from one failing consumer of the queue to the next, and each would otherwise charge it a lap.
const sameOutageWindow = time.Minute

// NewFacts returns the facts that the driver gives: about the message, about this delivery (known), and about the
// broker (caps). The consumer fills in the rest. now is a function so that the clock is read only for a message with
// failure headers.
func NewFacts(m *broker.Message, known *broker.Facts, caps *broker.Capabilities, now func() time.Time) Facts {
	f := Facts{
		ID: m.ID, Key: m.OrderingKey, Ordered: caps.Order == broker.OrderKey && m.OrderingKey != "",
		Attempt: max(m.Attempt, 1), BaseAttempt: 1, Lap: m.Lap, Crashes: known.Crashes,
		Unstamped: known.Unstamped && caps.Stamp, Oversize: known.Oversize, Unreadable: known.Unreadable != nil,
		MustPark: known.MustPark != nil, KeepsPlace: known.KeepsPlace, EarlyRun: known.IsEarly, FailedAlone: known.FailedAlone,
		BrokerCounts: caps.Attempts, CanDelay: caps.Delay, CanHold: caps.Hold, CanStamp: caps.Stamp,
		ReleaseCounts: !caps.FreeRelease,
	}
	if f.Key == "" {
		f.Key = m.ID
	}
	if known.Capture != nil {
		f.readCapture(m, known.Capture, now())
	}
	if f.BrokerCounts {
		f.InGroup = f.Ordered // so far, that is only the broker's own order
		f.Deliveries = f.Attempt - f.BaseAttempt + 1
		f.DeliveryLimit = caps.NativeLimit
	}
	return f
}

// readCapture fills in the message's past from its failure headers.
func (f *Facts) readCapture(m *broker.Message, c *broker.Capture, now time.Time) {
	if f.Key == "" {
		f.Key = c.ID // the message has no id of its own, so use the one in its failure headers
	}
	f.BaseAttempt = c.Attempt
	f.RemainingDelay = c.WaitLeft()
	f.RefusedSince = c.RefusedSince
	f.FailedAt = c.FailedAt
	f.HasLastError = c.Error != ""
	ago := now.Sub(c.FailedAt)
	f.LapJustSpent = m.Lap > 0 && ago >= 0 && ago < sameOutageWindow // a time in the future proves nothing
	// FirstFailedAt stays zero where the header would mislead. With BrokerCounts, a retry is a redelivery, which
	// records no time, so the first copy may come long after the first failure. And a message that an operator has
	// replayed keeps the time of its original.
	if _, replayed := m.Headers[broker.HeaderReplayID]; !replayed && !f.BrokerCounts {
		f.FirstFailedAt = c.FirstFailedAt
	}
}

// Unsettled estimates the crashes of this copy if BrokerCounts, and is 0 otherwise. The broker counts retries and
// crashes alike, so only the deliveries beyond the allowed retries are known to have ended without a settlement. The
// backoff allows one attempt more than it has delays.
func (f *Facts) Unsettled(p *Policy) int {
	if !f.BrokerCounts {
		return 0
	}
	retries := max(len(p.Ladder)+1-f.BaseAttempt, 0) // the redeliveries that the backoff allows this copy
	return max(f.Attempt-f.BaseAttempt-retries, 0)
}

// TurnsBegan returns when the message got its first turn. It returns now if it has had none, or if the recorded time is
// in the future, as after another machine's clock.
func (f *Facts) TurnsBegan(now time.Time) time.Time {
	if !f.hadTurn() || f.RefusedSince.After(now) {
		return now
	}
	return f.RefusedSince
}

func (f *Facts) hadTurn() bool { return !f.RefusedSince.IsZero() }

// isNew reports whether no earlier delivery of the message has failed.
func (f *Facts) isNew() bool { return f.Attempt <= 1 && f.Lap == 0 && !f.hadTurn() }

func (f *Facts) isLastDelivery() bool { return f.DeliveryLimit > 0 && f.Deliveries >= f.DeliveryLimit }

func (f *Facts) fitsHold() bool { return f.CanHold && !f.Oversize }

// firstAttemptAt returns about when the message first ran, or zero if it is new. Without a recorded time, it adds up
// the holds, delays and calls that the message must have had. Each earlier call is assumed to have taken as long as the
// last.
func (f *Facts) firstAttemptAt(p *Policy, now time.Time) time.Time {
	if f.isNew() {
		return time.Time{}
	}
	if !f.FirstFailedAt.IsZero() {
		return f.FirstFailedAt.Add(-f.Took)
	}
	age := f.Took + time.Duration(min(f.Lap, p.Laps))*p.Hold
	for _, wait := range p.Ladder[:min(f.Attempt-1, len(p.Ladder))] {
		age += wait + f.Took
	}
	return now.Add(-age - age/10) // a tenth more, since retries come back a little late
}

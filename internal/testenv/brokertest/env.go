package brokertest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Env describes a broker to the suite and lets the suite control it. Its functions may be called from several
// goroutines at once.
//
// A source is a queue that is consumed. Its failed messages wait in its parked queue for a person. A lease is the time
// for which a broker leaves an unsettled message with one consumer. Holdfast retries, holds or parks a message by
// publishing a copy, whose headers count its failures. With Capabilities.Attempts, a retry needs no copy.
//
// Leave out an optional function if the broker has no such thing. The cases that need it are then not run.
type Env struct {
	// Name distinguishes this configuration from the others of the same driver.
	Name string

	// OnlyContract leaves the other topics to the build tag slow, for a further configuration of a driver.
	OnlyContract bool

	// InMemory says that the broker is fast enough to run every case without the build tag slow.
	InMemory bool

	// Capabilities must equal what [broker.Session.Capabilities] returns for a queue of NewQueue. Its field Broker, the
	// server's name and version, is not compared. Nor is Order, if it is left unset.
	Capabilities broker.Capabilities

	// Open returns a new client of the same broker, as another process would open it. The suite closes it. Required.
	Open func(t *testing.T) broker.Broker

	// Sifter lets the suite count and read the messages in queues. Leave it nil if the result of Open implements
	// [broker.Sifter]. The suite then uses that, and also tests it.
	Sifter broker.Sifter

	// NewQueue creates an empty source queue with a unique name, and deletes it when the test ends. Required.
	NewQueue func(t *testing.T) string

	// RecreateQueue recreates a source queue that DeleteQueue has deleted. Required.
	RecreateQueue func(t *testing.T, queue string)

	// DeleteQueue deletes a queue on the server, in use or not. Required.
	DeleteQueue func(t *testing.T, queue string)

	// NewTransientQueue makes a source queue that the broker may delete by itself. Its messages cannot be put on hold,
	// because it may be gone when the hold ends. Optional.
	NewTransientQueue func(t *testing.T) string

	// NewLimitedQueue makes a source queue from which the broker itself removes a message after limit deliveries. Optional.
	NewLimitedQueue func(t *testing.T, limit int) string

	// NewSingleActiveQueue makes a source queue that serves one consumer at a
	// time. nil where the broker has none.
	NewSingleActiveQueue func(t *testing.T) string

	// NewPartitionedQueue makes a source with two partitions, which Publish fills in turn. Set it if the broker assigns
	// each partition of a queue to one consumer until that consumer leaves. NewQueue's sources then have one partition.
	NewPartitionedQueue func(t *testing.T) string

	// NewImpatientQueue makes a source queue with a consumer timeout: the broker takes back any delivery not
	// settled within limit, even if its consumer is alive. The whole server may do so until the test ends: no
	// other case runs meanwhile. nil where the broker does not.
	NewImpatientQueue func(t *testing.T, limit time.Duration) string

	// NewLongLeaseQueue and OpenLongLease are like NewQueue and Open, with leases of ten minutes or more. Cases use
	// them to tell a message that was given back from one whose lease has ended. Set the first if the length of a lease
	// is a setting of the queue, the second if it is one of the client, and neither without leases.
	NewLongLeaseQueue func(t *testing.T) string
	OpenLongLease     func(t *testing.T) broker.Broker

	// Publish publishes straight to queue as a producer of this broker would,
	// and returns when the broker has the message. Required.
	Publish func(t *testing.T, queue string, m *broker.Message)

	// PublishVia publishes through an exchange (a topic) that leads to queue.
	// It returns the name of the exchange and the key it used. nil where the
	// broker knows only queues.
	PublishVia func(t *testing.T, queue string, m *broker.Message) (exchange, key string)

	// PublishKeyed publishes with an ordering key: the broker hands out the
	// messages of one key one after the other. nil where there are no keys.
	PublishKeyed func(t *testing.T, queue, key string, m *broker.Message)

	// PublishUnkeyed is Publish without an ordering key. It is required with WaitsInPlace, unless the broker counts attempts.
	PublishUnkeyed func(t *testing.T, queue string, m *broker.Message)

	// DeadLetter publishes m to a new source, and makes the broker move it to a new
	// dead-letter queue, whose name it returns. nil where the broker moves nothing.
	DeadLetter func(t *testing.T, m *broker.Message) (queue string)

	// Parked and Hold name the parked queue and the hold queue of a source. Required.
	Parked func(queue string) string
	Hold   func(queue string) string

	// Cut abruptly drops all connections of a client that Open returned, like a network failure or a killed process. The
	// client may reconnect. Required.
	Cut func(t *testing.T, b broker.Broker)

	// Freeze stalls a client that Open returned, like a suspended machine or a silent network, until thaw is called. thaw
	// may be called more than once. The broker must give the client's messages to others before the suite times out.
	// Optional.
	Freeze func(t *testing.T, b broker.Broker) (thaw func())

	// Restart stops the server and starts it again; it returns when the server
	// takes connections. Optional.
	Restart func(t *testing.T)

	// RestartTakes is the longest time from the start of a restart until the queues are back. The restart's case gives
	// its retries a longer delay than this, so that none is due while its source is still down.
	RestartTakes time.Duration

	// Block makes the server refuse publishes until unblock is called. unblock may be called more than once. Optional.
	Block func(t *testing.T) (unblock func())

	// Unordered says that the broker may deliver messages in any order. Cases then sort what they received.
	Unordered bool

	// WaitsInPlace says that Publish gives each message an ordering key, and that a failed one then waits in the consumer
	// without a note on the broker. Of its counts, a restart keeps only what the broker itself counts.
	WaitsInPlace bool

	// Starves says that the broker itself may pass over a waiting message for as long as newer ones arrive. The suite
	// then does not check that every message gets its turn, and repeats a scan that has missed one.
	Starves bool

	// BlindHold says that held messages wait inside the broker, and not in a queue that can be scanned. They then
	// cannot be inspected or released early.
	BlindHold bool

	// BlindConsumers says that the broker does not report who consumes a queue.
	BlindConsumers bool

	// AnyKey says that an exchange or topic takes messages with any key, so that none fails with [broker.ErrUnrouted].
	AnyKey bool

	// AssignsIDs says that the driver gives an id to each message that has none.
	AssignsIDs bool

	// ResumesScans says that a scan holds no state in a connection. After a Cut it must finish without an error.
	ResumesScans bool

	// NoEmptyBody says that the broker rejects a message without a body.
	NoEmptyBody bool

	// LargestBody is the size in bytes of the largest body that the broker
	// accepts in a message without headers. 0 means that there is no limit.
	LargestBody int

	// LargestHeaders are headers at the limits of what the broker accepts from a
	// producer, each set for another limit: one long value, many names, tables in
	// tables.
	LargestHeaders []map[string]any

	// Counters are the headers in which the broker counts deliveries, with the values that would mean a first delivery.
	// The suite publishes a message with them, and checks that they do not keep its crashes from being counted.
	Counters map[string]any

	// OpenWay says that the copies for a retry or a hold return to the source by a route that producers can use too. The
	// driver then cannot tell a copy from a producer's message with forged counts. So the suite allows a forged count
	// to get its message parked sooner, and only checks that it gains no further attempts.
	OpenWay bool

	// Headers has one value of each type that the broker's headers carry, in the form in which it is delivered. Include
	// non-ASCII text and binary data if the broker accepts them. If all values are string or []string, the suite assumes
	// that other types arrive as text.
	Headers map[string]any

	// Added lists the prefixes of the headers that the broker and the driver add to copies, apart from Holdfast's own. nil
	// means "x-".
	Added []string

	// Without may explain why cases cannot run on this broker. A key is usually the name of the field that excludes
	// them, such as "Restart" or "BlindHold". Its value is a sentence, which replaces the default text in their
	// [Outcome].Why.
	Without map[string]string

	// Slow multiplies the suite's timeouts, and the lateness that it allows a retry. 0 means 1.
	Slow float64

	// outlets says that the clients of Open implement [broker.Outlets], and so can publish asynchronously. Run sets it.
	outlets bool

	// drains and collects say the same of [broker.Drainer] and [broker.Collector], which a failure store needs.
	drains, collects bool
}

// backoffSchedule has the delays of the three retries in the suite's default policy. They are short, to keep it fast.
var backoffSchedule = []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, 300 * time.Millisecond}

const (
	// holdTime is the length of a hold in the suite's default policy.
	holdTime = 150 * time.Millisecond

	// earlyTolerance is how much sooner than asked a message may come back: brokers
	// count in whole milliseconds.
	earlyTolerance = 2 * time.Millisecond

	// lateTolerance is how much later than asked a message may come back, at Slow 1.
	lateTolerance = 2 * time.Second

	// waitTimeout is how long the suite waits for what must happen, at Slow 1.
	waitTimeout = 20 * time.Second

	// pollEvery is the interval at which the suite checks a condition that it waits for.
	pollEvery = 10 * time.Millisecond

	// quietPeriod is how long the suite watches for something that must not happen.
	quietPeriod = 150 * time.Millisecond
)

func (e *Env) scaled(d time.Duration) time.Duration {
	if e.Slow > 0 {
		return time.Duration(float64(d) * e.Slow)
	}
	return d
}

// hasOutlets reports whether the driver can publish asynchronously, and PublishVia gives the suite an exchange to try
// that on.
func (e *Env) hasOutlets() bool { return e.outlets && e.PublishVia != nil }

// hasTypedHeaders reports whether headers tell a number from its text.
func (e *Env) hasTypedHeaders() bool {
	for _, v := range e.Headers {
		switch v.(type) {
		case string, []string:
		default:
			return true
		}
	}
	return false
}

// isAddedHeader reports whether Holdfast, the driver or the broker may have added a header of that name to a copy.
func (e *Env) isAddedHeader(name string) bool {
	prefixes := e.Added
	if prefixes == nil {
		prefixes = []string{"x-"}
	}
	return strings.HasPrefix(name, broker.HeaderPrefix) ||
		slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

func (e *Env) check(t *testing.T) {
	t.Helper()
	required := map[string]bool{
		"Open": e.Open != nil, "NewQueue": e.NewQueue != nil, "RecreateQueue": e.RecreateQueue != nil,
		"DeleteQueue": e.DeleteQueue != nil, "Publish": e.Publish != nil, "Parked": e.Parked != nil,
		"Hold": e.Hold != nil, "Cut": e.Cut != nil,
	}
	for field, given := range required {
		if !given {
			t.Fatalf("brokertest: Env.%s is required", field)
		}
	}
}

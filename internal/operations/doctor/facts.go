package doctor

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

// Facts holds everything that was gathered. Checks only read it. A field is nil if nobody asked for its source, or if
// the source could not be read. In the second case, Blind says why.
type Facts struct {
	// Now is when the facts were complete.
	Now time.Time

	// RabbitMQ is a snapshot from the management API. Before is a snapshot from some seconds earlier, and nil if only
	// one was taken. Their difference reveals stalls and growth.
	RabbitMQ *management.Snapshot
	Before   *management.Snapshot

	// Heads says when the first message of a parked queue failed. (A parked queue keeps failed messages for a person.)
	// The doctor browses such a queue if the broker does not report that time.
	Heads map[Head]time.Time

	// Past has the broker's minute-by-minute history of some queues and channels. Its keys are the paths from
	// [Facts.Open].
	Past map[string][]management.Minute

	// Loops has the queues whose consumers seem to get the same messages again and again.
	Loops map[Head]Loop

	// Names says which queues of the broker are Holdfast's own.
	Names Names

	Store      *StoreFacts
	Failures   *FailureFacts
	Prometheus *PrometheusFacts
	Broker     *BrokerFacts
	Service    *ServiceFacts
	Manifests  []topology.Manifest // each lists what one service declares, publishes and consumes

	// Limits are the thresholds of the checks.
	Limits Limits

	// Blind lists the blind spots: what could not be inspected, and why. Missed are the requested sources
	// that gave nothing at all.
	Blind  []string
	Missed []Source

	// The rest is derived from the snapshots when a check first needs it. See [Facts.vhosts] and [Facts.traffic].
	vhostsOnce sync.Once
	vhostList  []*vhost

	judgedOnce sync.Once
	judged     map[Head]*Judged

	channelsOnce             sync.Once
	channels, channelsBefore map[string]*management.Channel
}

// Head identifies a RabbitMQ queue. It is named after its use in [Facts].Heads, for the message at a queue's head.
type Head struct{ VHost, Queue string }

// allSources lists every source, in the order of reports.
var allSources = []Source{SourceRabbitMQ, SourceService, SourceManifests, SourceStore, SourceFailures, SourceBroker, SourcePrometheus}

func (f *Facts) availableSources() []Source {
	var available []Source
	for _, s := range allSources {
		if f.has(s) {
			available = append(available, s)
		}
	}
	return available
}

func (f *Facts) has(s Source) bool {
	switch s {
	case SourceRabbitMQ:
		return f.RabbitMQ != nil
	case SourceStore:
		return f.Store != nil
	case SourceFailures:
		return f.Failures != nil
	case SourcePrometheus:
		return f.Prometheus != nil
	case SourceBroker:
		return f.Broker != nil
	case SourceService:
		return f.Service != nil
	case SourceManifests:
		return len(f.Manifests) > 0
	default:
		return false
	}
}

// blindSpots returns [Report.Blind]: what could not be gathered, and what the gathered facts leave open.
func (f *Facts) blindSpots() []string {
	all := slices.Clone(f.Blind)
	if f.RabbitMQ != nil {
		all = append(all, f.RabbitMQ.Denied...)
		all = append(all, f.policyBlindSpots()...)
		all = append(all, f.streamBlindSpots()...)
		if f.countersAreOff() && !f.RabbitMQ.Overview.StatsOff { // Denied already says if statistics are off
			all = append(all, "whether anything moves: this broker counts no messages (management.rates_mode is none)")
		}
	}
	if f.Broker != nil {
		all = append(all, f.Broker.blindSpots()...)
	}
	all = slices.Concat(all, f.inboxBlindSpots())
	if queues := f.queuesInUnreadStore(); len(queues) > 0 {
		all = append(all, "the failed messages of "+quoteList(queues)+": a failure store has them; name its database with --store, or serve's file with HOLDFAST_CONFIG")
	}
	return all
}

// countersAreOff reports whether the broker has its message counters turned off. They are all 0 then, so that every
// queue would seem to be stalled.
func (f *Facts) countersAreOff() bool {
	return f.RabbitMQ.Overview.StatsOff || f.RabbitMQ.Overview.RatesMode == "none"
}

// Limits are the thresholds for findings. The zero value means the defaults.
type Limits struct {
	// ParkedAge is how long a parked message, or one that a handler has set aside in the database, may wait before it
	// needs attention. 0 means 24 h.
	ParkedAge time.Duration

	// OutboxAge is how long a row may wait in the outbox, or a transaction that wrote one may stay open. 0 means 5 min.
	OutboxAge time.Duration

	// Kept is how old published outbox rows and unneeded inbox records may get. Beyond that, the doctor reports that
	// nobody removes them. 0 means 9 days, because by default they are removed after 7.
	Kept time.Duration

	// ClockSkew is how far two clocks may differ. 0 means 5 s.
	ClockSkew time.Duration
}

// WithDefaults fills in the defaults for fields that are zero.
func (l Limits) WithDefaults() Limits {
	if l.ParkedAge == 0 {
		l.ParkedAge = 24 * time.Hour
	}
	if l.OutboxAge == 0 {
		l.OutboxAge = 5 * time.Minute
	}
	if l.Kept == 0 {
		l.Kept = store.Keep + 48*time.Hour
	}
	if l.ClockSkew == 0 {
		l.ClockSkew = 5 * time.Second
	}
	return l
}

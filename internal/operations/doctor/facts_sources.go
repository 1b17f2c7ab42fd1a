package doctor

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/store"
)

// StoreFacts describes the tables of an outbox and an inbox, and the messages that handlers have set aside in the
// database until they can be applied.
type StoreFacts struct {
	// Name names the database in findings. It has no credentials.
	Name string

	// At is when Outbox was read, by this machine's clock. Zero means [Facts.Now].
	At time.Time

	Outbox  store.Status
	Inboxes []store.InboxStatus
	Asides  []store.AsideGroup

	// Clock is how far the database's clock is ahead of this machine's, as estimated from one round trip. Known is true
	// if Clock was measured.
	Clock time.Duration
	Known bool

	// Err is why the tables could not be checked: [store.ErrSchema] or
	// [store.ErrRefused].
	Err error
}

// PrometheusFacts holds the rules, targets and series that a Prometheus reports.
type PrometheusFacts struct {
	// URL is the address of the Prometheus, without credentials.
	URL string

	Rules   []Rule
	Targets []Target

	// Labels maps each metric that Holdfast's alert rules use to the labels that all its series have. It lists only
	// labels that the rules need. A metric is absent if it had no series within the last hour.
	Labels map[string][]string

	// Alertmanagers is the number of Alertmanagers to which the Prometheus sends alerts.
	Alertmanagers int
}

// Rule is one alerting rule as Prometheus has loaded it.
type Rule struct {
	Group     string
	Name      string
	Query     string
	Health    string // ok, err or unknown
	LastError string
	Evaluated time.Time // zero: never
	Interval  time.Duration
	State     string // inactive, pending or firing
}

// Target is a scrape target.
type Target struct {
	Job       string
	Address   string
	Up        bool
	LastError string

	// Ours is true if the target has exposed Holdfast's metrics within the last day.
	Ours bool
}

// BrokerFacts describes a broker other than RabbitMQ.
type BrokerFacts struct {
	Product string
	Survey  broker.Survey

	// Watches has the samples of the queues that were watched, which an empty one need not be.
	Watches map[string]flow.Watch

	// Settings is only read for holdfast queue NAME.
	Settings map[string]flow.Settings

	// Drained lists the parked queues whose messages are moved into a failure store.
	Drained []string

	// ParkedCopyAges has, by source queue, how much of its retention the oldest parked message has used up. It is for
	// SQS and Pub/Sub, where a survey has no age, and where consumers replace old parked messages by copies.
	ParkedCopyAges map[string]time.Duration
}

// ServiceFacts holds one service's configuration, and the result of logging in with its credentials.
type ServiceFacts struct {
	// User and VHost are the login of the service.
	User  string
	VHost string

	// Login is nil if the broker accepted the login. Otherwise it has a class such as [broker.ErrCredentials] or
	// [broker.ErrUnreachable].
	Login error

	// Stored is true if the doctor has read a second copy of the password, as from a file. StoredDiffers is true if
	// that copy differs from the password in the broker's URL.
	Stored        bool
	StoredDiffers bool

	// Queues are the queues that the service consumes. Rungs are the delays between the attempts of a message.
	Queues []string
	Rungs  []time.Duration

	// Namespace is the prefix of Holdfast's own exchanges and queues; empty means "holdfast". With SharedParked, all
	// queues of the namespace put their failed messages into one parked queue.
	Namespace    string
	SharedParked bool

	// KeepRoutingKey is the keep_routing_key of the service's URL, or nil.
	KeepRoutingKey *bool
}

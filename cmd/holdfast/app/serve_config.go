package app

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// DefaultBroker is the name of the broker that flags and variables describe.
	DefaultBroker = "default"

	// LocalStore is the database that serve uses if nothing is configured.
	LocalStore = "sqlite:" + LocalFile

	// LocalBroker is the broker that serve uses if nothing is configured.
	LocalBroker = "embedded:" + localFolder + "/broker"

	// LocalFile is the file of LocalStore.
	LocalFile = localFolder + "/store.db"

	// WatchStore is the default database of a serve that only watches queues, and moves no message. Such a serve must
	// not use LocalStore: it could carry out the replays there, which are meant for the embedded broker.
	WatchStore = "sqlite:" + localFolder + "/watch.db"

	localFolder = "holdfast-data"
)

// ServeConfig is the configuration of `holdfast serve`: its brokers, its console, and the failure store.
// [ServeConfig.Read] fills it from a file, the command adds its flags, and [ServeConfig.Complete] checks the result.
// docs/run/serve.md lists the settings.
type ServeConfig struct {
	Store   StoreConfig
	Brokers []*ServedBroker
	Policy  *failures.Policy  // the store's rules, such as retention; nil without a file
	Headers dlqformat.Custom  // the headers in which the user's own code records failures
	Webhook failures.Notifier // may be nil
	Lease   time.Duration     // how long a serve may be silent before another continues its replays
	Console console.Config    // only its settings; [StoreService.Console] adds the store and the brokers

	// ReceiptQueue names the queue on which consumers report the outcome of replayed messages. If it is empty, the
	// store chooses a name.
	ReceiptQueue string

	// Outbox is a service's MySQL database. If it is set, serve shows the outbox there, instead of the one in Store.
	Outbox StoreConfig

	tokenFiles map[string]string // for the secret of each console token, the file from which it was read, or ""

	// queuesAreOnlyWatched is true if the setting "queues" only chooses what is watched, and no message is moved into a
	// store.
	queuesAreOnlyWatched bool
}

// Named is a name from the configuration. Where is the file's line or the flag that has given it, and begins the errors
// about it.
type Named struct{ Name, Where string }

func (n Named) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %w", n.Where, fmt.Errorf(format, args...))
}

// ServedBroker is one broker of serve: an entry under brokers in the file, or a virtual host that such an entry
// matches. Its name is stored with each message.
type ServedBroker struct {
	Named
	Config     Config
	Management string           // the URL of RabbitMQ's management API
	registry   content.Registry // its own schema registry, or nil for that of the process

	// Queues are those that services consume: the store takes the messages out of their parked queues. DeadLetters are
	// dead-letter queues, whose own messages it takes.
	Queues, DeadLetters []Named
	Inboxes             []ServedInbox

	// Unchecked are those of DeadLetters that the store empties even if they seem to have live work.
	Unchecked []Named

	// Complete moves the entries with a * from Queues and DeadLetters to here.
	queuePatterns, deadLetterPatterns []queuePattern

	watchSettings // for alarms

	// An entry with the setting virtual_hosts has hostPattern and hostList. Each broker that is made for a matching
	// virtual host has foundHost instead.
	hostPattern triage.Glob
	hostList    *virtualHostList // the cluster's virtual hosts
	foundHost   string

	// These are nil until the broker is opened.
	guard  *drainGuard  // keeps the store from taking live work
	finder *queueFinder // finds the failure queues
	watch  *queueWatch  // counts the work queues, for alarms

	takesNothing bool // no message is moved into the store: see [ServeConfig.OnlyWatches]
}

// ServedInbox is the table in which a queue's consumer records the messages that it has processed. Serve reads it to
// learn the outcome of a replay if the consumer's own report is missing.
type ServedInbox struct {
	Queue    Named
	Consumer string
	Store    StoreConfig // without a URL, the inbox is in the failure store's database
}

// invalidURL replaces a URL whose mistake has been reported. An empty URL would be replaced by a default.
const invalidURL = "?"

// Broker returns the broker with this name, and adds it if there is none.
func (c *ServeConfig) Broker(name Named) *ServedBroker {
	for _, b := range c.Brokers {
		if b.Name == name.Name {
			return b
		}
	}
	c.Brokers = append(c.Brokers, &ServedBroker{Named: name})
	return c.Brokers[len(c.Brokers)-1]
}

// PrimaryBroker returns the broker to which flags and variables apply: the one called [DefaultBroker], or else the
// first. Despite the name, serve watches the other brokers too.
func (c *ServeConfig) PrimaryBroker() *ServedBroker {
	if i := slices.IndexFunc(c.Brokers, func(b *ServedBroker) bool { return b.Name == DefaultBroker }); i >= 0 {
		return c.Brokers[i]
	}
	return c.Brokers[0]
}

// OutboxDatabase returns the database whose outbox and inbox serve shows.
func (c *ServeConfig) OutboxDatabase() StoreConfig { return cmp.Or(c.Outbox, c.Store) }

// Surveyed returns the queues that the doctor should examine on this broker. On RabbitMQ it returns nil, because the
// management API shows all queues anyway.
func (b *ServedBroker) Surveyed() (queues []string) {
	if _, isRabbit := parseAMQP(b.Config.URL); isRabbit {
		return nil
	}
	for _, q := range b.Queues {
		queues = append(queues, q.Name)
	}
	if b.finder != nil {
		queues = append(queues, b.finder.current().matchedWorkQueues()...) // matched by patterns, and perhaps not watched yet
	}
	if b.watch != nil {
		queues = append(queues, b.watch.lastCoverage().examined...) // the watched queues that are known to exist
	}
	return slices.DeleteFunc(queues, func(name string) bool { return matchesAny(b.ignored, name) })
}

// namesAsWorkQueue reports whether the entry says that a service consumes queue.
func (b *ServedBroker) namesAsWorkQueue(queue string) bool {
	return containsQueue(b.Queues, queue) || slices.ContainsFunc(b.Inboxes, func(in ServedInbox) bool { return in.Queue.Name == queue })
}

func containsQueue(list []Named, queue string) bool {
	return slices.ContainsFunc(list, func(q Named) bool { return q.Name == queue })
}

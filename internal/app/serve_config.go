package app

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/topology"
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

	// WatchStore is the database in which a serve that only watches keeps what it learns. It is not LocalStore, whose
	// pending replays belong to the embedded broker, and must not be carried out on another.
	WatchStore = "sqlite:" + localFolder + "/watch.db"

	localFolder = "holdfast-data"
)

// ServeConfig is the configuration of `holdfast serve`: its brokers, its console, and the failure store, which is the
// database into which it moves failed messages. [ServeConfig.Read] fills it from a file, the command adds its flags,
// and [ServeConfig.Complete] checks the result. docs/run/serve.md lists the settings.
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

	// queuesOnlyChoose is true if the setting queues only chooses what is watched, and no message is moved into a
	// store.
	queuesOnlyChoose bool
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

	watchSettings

	// An entry with the setting virtual_hosts has hostPattern and hostList. Each broker that is made for a matching
	// virtual host has foundHost instead.
	hostPattern triage.Glob
	hostList    *virtualHostList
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

// brokerNamePattern matches a plain name, and also ENTRY.HOST as [foundBrokerName] makes it. So a virtual host that a
// pattern has found can later get an entry of its own, and keep its name.
var brokerNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,62}(\.[a-z0-9_-]{1,63}|\.[a-z0-9_-]{1,48}\.[0-9a-f]{8})?$`)

// Read fills c from a file, as far as it can, and returns all mistakes.
func (c *ServeConfig) Read(file *settings.File, content []byte) error {
	access := teamsAndConsole{config: c}
	c.Policy = &failures.Policy{}
	mistakes := file.Read(content, settings.Fields{
		"store":   c.readStore,
		"headers": c.readHeaders,
		"brokers": func(v settings.Value) {
			v.Each(func(name string, key, v settings.Value) {
				if !brokerNamePattern.MatchString(name) {
					key.Fail("must have names of up to 63 lower-case letters, digits, - and _, with a letter first")
				}
				c.Broker(Named{name, key.Where()}).read(v)
			})
		},
		"sensitive_keys": func(v settings.Value) { c.Policy.SensitiveKeys = ReadSensitiveKeys(v) },
		"retention":      func(v settings.Value) { readRetention(v, &c.Policy.KeepClosed, &c.Policy.KeepWaiting) },
		"hide":           func(v settings.Value) { readHiding(v, &c.Policy.Hide) },
		"console":        access.readConsole,
		"teams":          access.readTeams,
		"webhook":        func(v settings.Value) { c.Webhook = readWebhook(v) },
		"approval":       func(v settings.Value) { c.Policy.Approval = v.Bool() },
		"lease":          func(v settings.Value) { c.Lease = v.Duration(time.Second, 10*time.Minute) },
		"receipt_queue": func(v settings.Value) {
			c.ReceiptQueue = v.Text()
			if err := broker.CheckBox(c.ReceiptQueue); err != nil {
				v.Fail("%v", err)
			}
		},
	})
	return errors.Join(mistakes, access.finish())
}

// StoreIn returns the store that serve's file names, for other commands. It ignores mistakes in the rest of the file,
// such as secrets that only serve has. It fails if it cannot tell which store is meant.
func StoreIn(file *settings.File) (StoreConfig, error) {
	if file.Name == "" {
		return StoreConfig{}, nil
	}
	content, err := settings.Load(file.Name)
	if err != nil {
		return StoreConfig{}, err
	}
	var c ServeConfig
	if err := c.Read(file, content); errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) { // serve reports the other mistakes
		return StoreConfig{}, err
	}
	if c.Store.URL == invalidURL {
		c.Store.URL = ""
		return c.Store, errors.New("store.url is empty, or names a variable or a file that this command does not have")
	}
	return c.Store, nil
}

func (c *ServeConfig) readStore(v settings.Value) {
	c.Store.read(v)
	if err := c.Store.CheckForFailureStore(); err != nil {
		v.Fail("cannot be used: %v", err)
	}
}

func (c *StoreConfig) read(v settings.Value) {
	v.Fields(settings.Fields{
		"url":    func(v settings.Value) { c.URL = cmp.Or(v.Secret(), invalidURL) },
		"schema": func(v settings.Value) { c.Schema = v.Text() },
		"prefix": func(v settings.Value) { c.Prefix = v.Text() },
	})
	if _, err := c.backend(); err != nil && c.URL != "" && c.URL != invalidURL {
		v.Fail("cannot be used: %v", err)
	}
}

func (b *ServedBroker) read(v settings.Value) {
	v.Fields(settings.Fields{
		"url":             func(v settings.Value) { b.Config.URL = cmp.Or(v.Secret(), invalidURL) },
		"management":      func(v settings.Value) { b.Management = v.Secret() },
		"namespace":       func(v settings.Value) { b.Config.Namespace = v.Text() },
		"shared_parked":   func(v settings.Value) { b.Config.SharedParked = v.Bool() },
		"queues":          func(v settings.Value) { b.Queues = readQueues(v) },
		"dead_letters":    func(v settings.Value) { b.DeadLetters = readQueues(v) },
		"ignore":          b.readIgnored,
		"max_wait":        b.readMaxWaits,
		"schema_registry": b.readRegistry,
		"virtual_hosts":   b.readVirtualHosts,
		"inboxes": func(v settings.Value) {
			for _, entry := range v.List() {
				b.Inboxes = append(b.Inboxes, readInbox(entry))
			}
		},
		"unchecked_dead_letters": func(v settings.Value) { b.Unchecked = readQueues(v) },
	})
	b.DeadLetters = append(b.DeadLetters, b.Unchecked...)
}

func readQueues(v settings.Value) (queues []Named) {
	for _, entry := range v.List() {
		if name := entry.Text(); name != "" {
			queues = append(queues, Named{name, entry.Where()})
		}
	}
	return queues
}

func readInbox(v settings.Value) (in ServedInbox) {
	v.Fields(settings.Fields{
		"queue":    func(v settings.Value) { in.Queue = Named{v.Text(), v.Where()} },
		"consumer": func(v settings.Value) { in.Consumer = v.Text() },
		"store":    in.Store.read,
	})
	if in.Queue.Name == "" || in.Consumer == "" {
		v.Fail("needs a queue and a consumer")
	}
	return in
}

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

// Watched returns the primary broker, to which flags and variables apply: the one called [DefaultBroker], or else the
// first. Despite the name, serve watches the other brokers too.
func (c *ServeConfig) Watched() *ServedBroker {
	return c.Brokers[max(0, slices.IndexFunc(c.Brokers, func(b *ServedBroker) bool { return b.Name == DefaultBroker }))]
}

// Complete fills in the defaults, and returns all mistakes that show without opening a broker.
func (c *ServeConfig) Complete() (mistakes error) {
	// Beside a store that somebody chose, an embedded broker could pose as the one whose
	// variable was forgotten, and take its plans.
	if b := c.Watched(); len(c.Brokers) == 1 && b.Name == DefaultBroker && b.Config.URL+b.Management+c.Store.URL == "" {
		b.Config.URL = LocalBroker
	}
	hasExternalBroker, definedAt := false, map[Config]string{}
	for _, b := range c.Brokers {
		mistakes = errors.Join(mistakes, b.splitPatterns(), b.checkVirtualHosts())
	}
	for _, b := range c.Brokers {
		hasExternalBroker = hasExternalBroker || schemeOf(b.Config.URL) != "embedded"
		if other := definedAt[b.Config]; other != "" && strings.Contains(b.Config.URL, ":") {
			mistakes = errors.Join(mistakes, b.errorf("this broker is configured twice (see %s): give each broker one name", other))
		}
		definedAt[b.Config] = b.Where
		mistakes = errors.Join(mistakes, b.complete(), b.checkQueues(c.sourcesAt(b.Config.URL)))
	}
	c.chooseMode(hasExternalBroker)
	if c.Store.URL == "" && hasExternalBroker {
		return errors.Join(mistakes, errors.New("which database should keep the messages? It will have their only copy. Set store.url or HOLDFAST_STORE to "+failureStoreForms))
	}
	c.Store.URL = cmp.Or(c.Store.URL, LocalStore)
	if mistakes == nil { // the file may have reported it
		mistakes = c.checkDatabases()
	}
	return mistakes
}

func (c *ServeConfig) checkDatabases() error {
	_, ofStore := c.Store.backend()
	_, ofOutbox := c.OutboxDatabase().backend()
	return cmp.Or(c.Store.CheckForFailureStore(), ofStore, ofOutbox)
}

// OutboxDatabase returns the database whose outbox and inbox serve shows.
func (c *ServeConfig) OutboxDatabase() StoreConfig { return cmp.Or(c.Outbox, c.Store) }

// complete checks the broker's URL, and fills in that of the management API.
func (b *ServedBroker) complete() (err error) {
	switch url := b.Config.URL; {
	case url == invalidURL:
		return nil
	case url == "":
		return b.errorf("which broker? Give it a url in the file. For the broker %q, you can also set HOLDFAST_BROKER", DefaultBroker)
	case openerOf(url) == nil:
		return b.errorf("a broker URL begins with one of %s", URLForms())
	}
	b.Config.Name = "holdfast serve"
	if b.Management, err = ManagementURL(b.Management, b.Config.URL); err == nil && b.Management != "" {
		_, err = management.New(management.Config{URL: b.Management})
	}
	if err != nil {
		return b.errorf("%w", err)
	}
	return nil
}

var errNoQueueName = errors.New("this is not the name of a queue")

// looksLikeURL recognises a URL with a login that was given in place of a queue's name.
func looksLikeURL(name string) bool {
	return strings.Contains(name, "://") && strings.Contains(name, "@")
}

var errInternalQueue = errors.New("this queue is one of Holdfast's own, and its messages are still on their way: name the queue that the service consumes, under queues")

// sourcesAt returns the queues that services consume on the broker at url, each with the line or flag that names it. It
// covers all entries with that URL, since entries for different namespaces share their queues.
func (c *ServeConfig) sourcesAt(url string) map[string]string {
	sources := map[string]string{}
	for _, b := range c.Brokers {
		if b.Config.URL != url {
			continue
		}
		for _, in := range b.Inboxes {
			sources[in.Queue.Name] = in.Queue.Where
		}
		for _, q := range b.Queues {
			sources[q.Name] = q.Where
		}
	}
	return sources
}

// checkQueues refuses the names under queues and dead_letters whose messages the store must not take. sources is the
// result of sourcesAt.
func (b *ServedBroker) checkQueues(sources map[string]string) (mistakes error) {
	for i, q := range slices.Concat(b.Queues, b.DeadLetters) {
		var err error
		switch place, source := topology.Namespace(b.Config.Namespace).Place(q.Name), i < len(b.Queues); {
		case q.Name == "" || looksLikeURL(q.Name):
			err = q.errorf("%w", errNoQueueName)
		case slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceBox}, place):
			err = q.errorf("%w", errInternalQueue)
		case source && place == topology.PlaceParked:
			err = q.errorf("this is a parked queue: name the queue that the service consumes, or move this one to dead_letters")
		case !source && sources[q.Name] != "":
			err = q.errorf("a service consumes this queue (%s), and the store would take its work away: remove it from dead_letters", sources[q.Name])
		}
		mistakes = errors.Join(mistakes, err)
	}
	return mistakes
}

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
		queues = append(queues, b.finder.current().sources()...) // the watch may not have polled these yet
	}
	if b.watch != nil {
		queues = append(queues, b.watch.current().examined...)
	}
	return slices.DeleteFunc(queues, func(name string) bool { return matchesAny(b.ignored, name) })
}

// consumes reports whether the entry says that a service consumes queue.
func (b *ServedBroker) consumes(queue string) bool {
	return containsQueue(b.Queues, queue) || slices.ContainsFunc(b.Inboxes, func(in ServedInbox) bool { return in.Queue.Name == queue })
}

package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// StoreService opens the failure store, the brokers and the console that a [ServeConfig] describes, and owns their
// connections. Serve calls [StoreService.Site], `serve --check` calls [StoreService.Check], and `holdfast console`
// calls [StoreService.TemporarySite]. Close it, even after an error.
type StoreService struct {
	Config    *ServeConfig
	Open      func(context.Context, Config) (Broker, error)
	OpenStore func(context.Context, StoreConfig) (Store, error)

	// Files are those from which Config was read.
	Files settings.Versions

	// Formats says how to read messages: the command's settings, and the headers and schema registries of Config.
	Formats *formats.Formats

	store          *failures.Store // set by Server
	mirror         *siteMirror     // set by Site if serve only watches; may be nil
	predecessor    *StoreService   // after a reload, has the connections of the previous service; otherwise nil
	brokers        map[Config]Broker
	consoleBrokers []console.Broker // the opened brokers, as the console needs them
	databases      map[StoreConfig]Store
}

// Close closes the brokers and the databases.
func (svc *StoreService) Close() {
	svc.mirror.close()
	svc.mirror = nil
	for _, b := range svc.brokers {
		_ = b.Close() // all that was done is durable
	}
	for _, db := range svc.databases {
		db.Close()
	}
	clear(svc.brokers)
	clear(svc.databases)
}

// openDriver returns the driver of b. It reuses one that this service or its predecessor has opened.
func (svc *StoreService) openDriver(ctx context.Context, b *ServedBroker) (Broker, error) {
	c := b.Config
	c.Management = b.Management
	if svc.brokers == nil {
		svc.brokers = map[Config]Broker{}
	}
	if svc.predecessor != nil && svc.predecessor.brokers[c] != nil {
		svc.brokers[c] = svc.predecessor.brokers[c]
	}
	if svc.brokers[c] == nil {
		opened, err := svc.Open(ctx, c)
		if err != nil {
			return nil, err
		}
		svc.brokers[c] = opened
	}
	svc.brokers[c].UseFormats(svc.Formats)
	return svc.brokers[c], nil
}

// OpenBroker opens a further driver, which reads messages as the service's own do. The caller closes it.
func (svc *StoreService) OpenBroker(ctx context.Context, c Config) (Broker, error) {
	return OpenWithFormats(ctx, svc.Open, c, svc.Formats)
}

// openStoreDatabase opens the database of the failure store.
func (svc *StoreService) openStoreDatabase(ctx context.Context) (Store, error) {
	c := svc.Config.Store
	c.Bulk = true // the store writes in large batches
	return svc.openDatabase(ctx, c)
}

func (svc *StoreService) openOutbox(ctx context.Context) (Store, error) {
	if svc.Config.Outbox.URL == "" {
		return svc.openStoreDatabase(ctx)
	}
	return svc.openDatabase(ctx, svc.Config.Outbox)
}

// openDatabase reuses a database that this service or its predecessor has opened.
func (svc *StoreService) openDatabase(ctx context.Context, c StoreConfig) (Store, error) {
	if svc.databases == nil {
		svc.databases = map[StoreConfig]Store{}
	}
	if svc.predecessor != nil && svc.predecessor.databases[c] != nil {
		svc.databases[c] = svc.predecessor.databases[c]
	}
	if svc.databases[c] == nil {
		db, err := svc.OpenStore(ctx, c)
		if err != nil {
			return nil, err
		}
		svc.databases[c] = db
	}
	return svc.databases[c], nil
}

// Store returns the failure store if it exists. It creates nothing.
func (svc *StoreService) Store(ctx context.Context) (*failures.Store, error) {
	if err := svc.Config.Store.checkExists(); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", svc.Config.Store.displayName(), failures.ErrNoStore)
	}
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	s := failures.New(db).WithFormats(svc.Formats)
	return s, s.Check(ctx)
}

// statusBeforeStart returns the store's policy, places and backlogs. The server may not have migrated the store yet, and
// needsMigration says so.
func (svc *StoreService) statusBeforeStart(ctx context.Context) (status failures.Status, needsMigration bool, err error) {
	s, err := svc.Store(ctx)
	needsMigration = errors.Is(err, failuredb.ErrNotMigrated)
	if err != nil && !needsMigration {
		return failures.Status{}, false, err
	}
	status, err = s.StatusBeforeMigration(ctx)
	return status, needsMigration, err
}

// Server opens the database and the brokers, which may be down, and returns the failure store's server. That does not
// run yet.
func (svc *StoreService) Server(ctx context.Context, logger *slog.Logger) (*failures.Server, error) {
	if svc.Config.Store.URL == LocalStore || svc.Config.Store.URL == WatchStore {
		if err := os.MkdirAll(localFolder, 0o700); err != nil {
			return nil, fmt.Errorf("%w: start serve in a folder that it may write to, or set HOLDFAST_STORE", err)
		}
	}
	db, openErrs := svc.openStoreDatabase(ctx)
	serverConfig := failures.ServerConfig{Policy: svc.Config.Policy, Lease: svc.Config.Lease, Logger: logger, Notifier: svc.Config.Webhook, ConsoleURL: svc.Config.Console.Access.PublicURL}
	serverConfig.OnlyWatches = svc.Config.OnlyWatches()
	serverConfig.Site = svc.Config.Console.Name
	serverConfig.ReceiptQueue = svc.Config.ReceiptQueue
	for _, b := range svc.Config.Brokers {
		opened, err := svc.openBroker(ctx, b)
		serverConfig.Brokers = append(serverConfig.Brokers, opened)
		openErrs = errors.Join(openErrs, err)
	}
	if openErrs != nil {
		return nil, openErrs
	}
	for _, b := range svc.Config.Brokers {
		b.guard.logger = logger
	}
	svc.Config.linkFinders() // so that only one broker takes a queue that several of them see
	svc.store = failures.New(db).WithFormats(svc.Formats)
	server, err := failures.NewServer(svc.store, serverConfig)
	if err != nil {
		return nil, err
	}
	return server, nil
}

// configCheckTimeout is how long a database that hangs can delay a start or a reload.
const configCheckTimeout = 10 * time.Second

// ErrNotCompared is the error of a reload that may weaken the store, while its database does not answer.
var ErrNotCompared = errors.New("serve will try again")

// checkNotWeaker refuses a configuration that would weaken the store, before any part of its site runs. A first site
// may start while the database is down, because its server checks again before it writes. A later one may not: its
// server's refusal would end serve, after the site with the earlier settings has stopped.
func checkNotWeaker(ctx context.Context, server *failures.Server, isReload bool) error {
	ctx, cancel := context.WithTimeout(ctx, configCheckTimeout)
	defer cancel()
	err := server.CheckConfig(ctx)
	if _, isWeaker := errors.AsType[*failures.WeakeningError](err); err == nil || isWeaker {
		return err
	}
	if isReload {
		return fmt.Errorf("%w; %w", err, ErrNotCompared)
	}
	return nil
}

// logMode says at the start whether serve only watches, or from which queues it takes messages.
func (svc *StoreService) logMode(logger *slog.Logger, server *failures.Server) {
	if svc.Config.OnlyWatches() {
		which := "all queues"
		if !svc.Config.namesNoQueue() {
			which = "the queues of the file"
		}
		logger.Info("holdfast: watching "+which+", and moving no message", "database", svc.Config.Store.displayName())
		return
	}
	logger.Info("holdfast: keeping failed messages", "server", server.Name(), "database", svc.Config.Store.displayName())
	for _, b := range svc.Config.Brokers {
		text := "holdfast: taking messages only out of these queues"
		if b.HasPatterns() {
			text = "holdfast: taking messages out of these queues, and of those that the patterns match"
		}
		logger.Info(text, "broker", b.Name, "queues", b.finder.named)
	}
}

// openBroker opens b's driver, and resolves the names in its entry. It gives b a guard, which keeps serve from taking
// live work, and a finder for its failure queues. It returns the broker as the failure store's server needs it. After
// an error, out has as much as could be opened, so that --check can go on.
func (svc *StoreService) openBroker(ctx context.Context, b *ServedBroker) (out failures.Broker, mistakes error) {
	b.takesNothing = svc.Config.OnlyWatches()
	opened, err := svc.openDriver(ctx, b)
	if err != nil {
		return out, b.errorf("%w", err)
	}
	if err := svc.Config.checkSensitiveKeys(opened); err != nil {
		return out, b.errorf("sensitive_keys: %w", err)
	}
	forConsole := console.Broker{Name: b.Name, Driver: opened, Rules: b.limitsLookup(opened)}
	forConsole.Queues = b.resolveChosenQueues(ctx, opened)
	svc.consoleBrokers = append(svc.consoleBrokers, forConsole)
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	out = failures.Broker{Name: b.Name, Driver: opened, Rules: forConsole.Rules, Releases: b.consumerReleasesLookup()}
	if b.Config.Namespace != DefaultNamespace {
		out.Namespace = b.Config.Namespace
	}
	b.guard = &drainGuard{served: b, broker: opened, stopped: new(sync.Map)}
	out.NoReceipts = !svc.Config.needsReceipts()
	out.Drain = b.guard.drain
	out.FailureQueues = b.guard.listFailureQueues
	out.MissingHint = b.deadLettersHint
	out.ID = string(BrokerIDOf(b.Config.URL))
	introduceQueues(opened, b.Queues)
	b.useFullNames(ctx, opened)
	svc.resolveAddresses(ctx, b, opened) // turns SQS's ARNs and URLs into queue names
	out.Queues, mistakes = b.queuesToDrain(opened)
	b.finder = &queueFinder{served: b, driver: opened, named: out.Queues}
	out.Inboxes, err = svc.openInboxes(ctx, b, opened)
	return out, errors.Join(mistakes, err)
}

// resolveChosenQueues fills b.exactNames from the names under "queues", looks them up on the broker, and returns their
// canonical names, sorted.
func (b *ServedBroker) resolveChosenQueues(ctx context.Context, driver Broker) (names []string) {
	b.exactNames = nil
	for _, q := range b.Queues {
		b.exactNames = append(b.exactNames, patternOf(q))
	}
	b.resolveNames(ctx, driver)
	for _, q := range b.exactNames {
		names = append(names, q.canonicalName())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// queuesToDrain returns the failure queues that the entry names, each once. To drain a queue is to move its messages
// into the store. The queues that patterns match are added later, by the finder.
func (b *ServedBroker) queuesToDrain(driver broker.FailureQueueNamer) (queues []string, mistakes error) {
	if b.takesNothing {
		return nil, nil
	}
	for _, q := range b.Queues {
		parked, _ := driver.ParkedPlace(q.Name)
		if slices.ContainsFunc(b.Queues, func(source Named) bool { return source.Name == parked }) {
			mistakes = errors.Join(mistakes, q.errorf("%w: the parked queue of this queue is also named as a source", broker.ErrConfig))
		}
		queues = append(queues, parked)
	}
	if len(b.queuePatterns) > 0 && b.Config.SharedParked { // all queues park in the same one, so any name leads to it
		parked, _ := driver.ParkedPlace(b.queuePatterns[0].Name)
		queues = append(queues, parked)
	}
	for _, q := range b.DeadLetters {
		if isHoldQueue(driver, q.Name) {
			mistakes = errors.Join(mistakes, q.errorf("%w: %w", broker.ErrConfig, errInternalQueue))
		}
		queues = append(queues, q.Name)
	}
	slices.Sort(queues)
	return slices.Compact(queues), mistakes
}

// isHoldQueue reports whether queue is a hold queue, whose messages will return to their work queue by themselves. Most
// drivers add their own ending to the work queue's name, so this tries each prefix of queue as that name. SQS keeps
// ".fifo" at the very end. This misses a hold queue whose name also gets a prefix, as on Kafka.
func isHoldQueue(driver broker.FailureQueueNamer, queue string) bool {
	stem := strings.TrimSuffix(queue, ".fifo")
	fifoSuffix := queue[len(stem):] // may be empty
	for end := 1; end < len(stem); end++ {
		if driver.HoldPlace(stem[:end]+fifoSuffix) == queue {
			return true
		}
	}
	return false
}

// openInboxes opens the tables in which b's consumers record the messages that they have processed. driver may be nil.
func (svc *StoreService) openInboxes(ctx context.Context, b *ServedBroker, driver Broker) (out []failures.Inbox, errs error) {
	for _, in := range b.Inboxes {
		records, err := svc.openInbox(ctx, in.Store)
		if err != nil {
			errs = errors.Join(errs, in.Queue.errorf("the inbox: %w", err))
			continue
		}
		// If the broker is down, the name stays as it was written. The store knows a queue's other spellings too.
		queue, _ := resolve.Queue(ctx, driver, in.Queue.Name)
		out = append(out, failures.Inbox{Queue: queue, Consumer: in.Consumer, Records: records})
	}
	return out, errs
}

// openInbox opens the database of a consumer's inbox. If c is zero, that is the failure store's database, with its
// schema and prefix. If c lacks only the URL, it gets the store's.
func (svc *StoreService) openInbox(ctx context.Context, c StoreConfig) (Store, error) {
	c = cmp.Or(c, svc.Config.Store)
	c.URL = cmp.Or(c.URL, svc.Config.Store.URL)
	if err := c.checkExists(); err != nil {
		return nil, err
	}
	return svc.openDatabase(ctx, c)
}

// Opened returns the broker of that name. Call [StoreService.Server] first.
func (svc *StoreService) Opened(name string) (console.Broker, bool) {
	for _, b := range svc.consoleBrokers {
		if b.Name == name {
			return b, true
		}
	}
	return console.Broker{}, false
}

// consumerReleasesLookup returns a function that asks RabbitMQ which release each consumer of a queue runs, so that a
// replay can wait for the next deploy. It returns nil without a management API.
func (b *ServedBroker) consumerReleasesLookup() func(context.Context, string) ([]string, error) {
	client, err := management.New(management.Config{URL: b.Management})
	if err != nil {
		return nil
	}
	return func(ctx context.Context, queue string) ([]string, error) {
		return client.Releases(ctx, VHostOf(b.Config.URL), queue)
	}
}

// Succeed prepares svc, which has opened nothing yet, to replace previous when serve reloads its configuration. svc
// inherits the known virtual hosts, and will reuse the open brokers and databases that both need. Succeed fails if the
// change needs a restart. Afterwards, close whichever of the two is dropped with [StoreService.CloseExcept].
func (svc *StoreService) Succeed(previous *StoreService) error {
	oldConfig := previous.Config
	newConfig := svc.Config
	newConfig.inheritVirtualHosts(oldConfig)
	keepRotated(&newConfig.Store.URL, oldConfig.Store.URL)
	for _, b := range newConfig.Brokers {
		for _, old := range oldConfig.Brokers {
			if old.Name == b.Name {
				keepRotated(&b.Config.URL, old.Config.URL)
			}
		}
	}
	for _, old := range oldConfig.Brokers {
		// With other settings, the folder would be opened a second time. That client would connect to the server of the
		// first, which is about to be closed.
		isUnchanged := slices.ContainsFunc(newConfig.Brokers, func(b *ServedBroker) bool { return b.Config == old.Config })
		if TraitsOf(old.Config.URL).Embedded && !isUnchanged {
			return errors.New("an embedded broker has changed, which needs a restart")
		}
	}
	if newConfig.Store != oldConfig.Store {
		return errors.New("store has changed, which needs a restart")
	}
	if newConfig.ReceiptQueue != oldConfig.ReceiptQueue {
		return errors.New("receipt_queue has changed, which needs a restart")
	}
	// Guarded says that the console requires a login.
	if oldConfig.Console.Access.Guarded() && !newConfig.Console.Access.Guarded() { // the file may have been cut short by accident
		return errors.New("the console would have no login any more, which needs a restart")
	}
	svc.predecessor = &StoreService{brokers: maps.Clone(previous.brokers), databases: maps.Clone(previous.databases)}
	return nil
}

// Unopened returns a new service with svc's configuration, which can replace it by [StoreService.Succeed]. It does not
// read the file again, which may be a pipe or have a mistake by now.
func (svc *StoreService) Unopened() *StoreService {
	c := *svc.Config
	c.Brokers = nil
	for _, b := range svc.Config.entries() {
		c.Brokers = append(c.Brokers, b.unopened())
	}
	return &StoreService{Config: &c, Open: svc.Open, OpenStore: svc.OpenStore, Files: svc.Files, Formats: svc.Formats}
}

// keepRotated sets *url back to was if only the login has rotated, and the open client already follows that rotation.
// Clients are found by their URL, so the new one would otherwise count as another broker or database.
func keepRotated(url *string, was string) {
	if *url == rotation.Latest(was) && withoutLogin(*url) == withoutLogin(was) {
		*url = was
	}
}

var loginPattern = regexp.MustCompile(`//[^/]*@|\b(user|password)=[^&]*`)

func withoutLogin(url string) string { return loginPattern.ReplaceAllString(url, "") }

// CloseExcept closes the brokers and the databases that other does not use. The drivers that they have shared
// go on with the formats of other, which matters after a reload that has failed.
func (svc *StoreService) CloseExcept(other *StoreService) {
	maps.DeleteFunc(svc.brokers, func(c Config, _ Broker) bool { return other.brokers[c] != nil })
	maps.DeleteFunc(svc.databases, func(c StoreConfig, _ Store) bool { return other.databases[c] != nil })
	svc.Close()
	for _, b := range other.brokers {
		b.UseFormats(other.Formats)
	}
}

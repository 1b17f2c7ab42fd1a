package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// StoreService opens the failure store, the brokers and the console that a [ServeConfig] describes, and owns their
// connections. Serve calls [StoreService.Site], `serve --check` calls [StoreService.Check], and `holdfast console`
// calls [StoreService.Mirror]. Close it, even after an error.
type StoreService struct {
	Config    *ServeConfig
	Open      func(context.Context, Config) (Broker, error)
	OpenStore func(context.Context, StoreConfig) (Store, error)

	// Files are those from which Config was read. Config's custom failure headers are registered for the whole process,
	// and ForgetHeaders undoes that.
	Files         settings.Versions
	ForgetHeaders func()

	store          *failures.Store // set by Server or Mirror
	mirror         *siteMirror     // set by Site if serve only watches; may be nil
	inherited      *StoreService   // after a reload, has the connections of the previous service; otherwise nil
	brokers        map[Config]Broker
	consoleBrokers []console.Broker
	polledSources  func() []string // set by Mirror: the queues whose held messages the console's pages count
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
	if svc.inherited != nil && svc.inherited.brokers[c] != nil {
		svc.brokers[c] = svc.inherited.brokers[c]
	}
	if svc.brokers[c] == nil {
		opened, err := svc.Open(ctx, c)
		if err != nil {
			return nil, err
		}
		svc.brokers[c] = opened
	}
	return svc.brokers[c], nil
}

// openStoreDatabase opens the database of the failure store.
func (svc *StoreService) openStoreDatabase(ctx context.Context) (Store, error) {
	c := svc.Config.Store
	c.Bulk = true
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
	if svc.inherited != nil && svc.inherited.databases[c] != nil {
		svc.databases[c] = svc.inherited.databases[c]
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
	s := failures.New(db)
	return s, s.Check(ctx)
}

// Server opens the database and the brokers, which may be down, and returns the failure store's server. That does not
// run yet.
func (svc *StoreService) Server(ctx context.Context, logger *slog.Logger) (*failures.Server, error) {
	if svc.Config.Store.URL == LocalStore || svc.Config.Store.URL == WatchStore {
		if err := os.MkdirAll(localFolder, 0o700); err != nil {
			return nil, fmt.Errorf("%w: start serve in a folder that it may write to, or set HOLDFAST_STORE", err)
		}
	}
	db, all := svc.openStoreDatabase(ctx)
	c := failures.ServerConfig{Policy: svc.Config.Policy, Lease: svc.Config.Lease, Logger: logger, Notifier: svc.Config.Webhook, ConsoleURL: svc.Config.Console.Access.PublicURL}
	c.Site = svc.Config.Console.Name
	c.ReceiptQueue = svc.Config.ReceiptQueue
	for _, b := range svc.Config.Brokers {
		opened, err := svc.openBroker(ctx, b)
		c.Brokers = append(c.Brokers, opened)
		all = errors.Join(all, err)
	}
	if all != nil {
		return nil, all
	}
	for _, b := range svc.Config.Brokers {
		b.guard.logger = logger
	}
	svc.Config.linkFinders()
	svc.store = failures.New(db)
	server, err := failures.NewServer(svc.store, c)
	if err != nil {
		return nil, err
	}
	if svc.Config.OnlyWatches() {
		which := "all queues"
		if !svc.Config.namesNoQueue() {
			which = "the queues of the file"
		}
		logger.Info("holdfast: watching "+which+", and moving no message", "database", svc.Config.Store.displayName())
		return server, nil
	}
	logger.Info("holdfast: keeping failed messages", "server", server.Name(), "database", svc.Config.Store.displayName())
	for i, b := range c.Brokers {
		text := "holdfast: taking messages only out of these queues"
		if svc.Config.Brokers[i].HasPatterns() {
			text = "holdfast: taking messages out of these queues, and of those that the patterns match"
		}
		logger.Info(text, "broker", b.Name, "queues", b.Queues)
	}
	return server, nil
}

// openBroker opens b's driver, resolves the names in its entry, and gives it its guard and finder. It returns the
// broker as the failure store's server needs it. After an error, out has as much as could be opened, so that --check
// can go on.
func (svc *StoreService) openBroker(ctx context.Context, b *ServedBroker) (out failures.Broker, all error) {
	b.takesNothing = svc.Config.OnlyWatches()
	opened, err := svc.openDriver(ctx, b)
	if err != nil {
		return out, b.errorf("%w", err)
	}
	if err := svc.Config.checkSensitiveKeys(opened); err != nil {
		return out, b.errorf("sensitive_keys: %w", err)
	}
	forConsole := console.Broker{Name: b.Name, Driver: opened, Rules: b.rules(opened)}
	b.chosen = nil
	for _, q := range b.Queues {
		b.chosen = append(b.chosen, patternOf(q))
	}
	b.resolveNames(ctx, opened)
	for _, q := range b.chosen {
		forConsole.Queues = append(forConsole.Queues, q.queue())
	}
	slices.Sort(forConsole.Queues)
	forConsole.Queues = slices.Compact(forConsole.Queues)
	svc.consoleBrokers = append(svc.consoleBrokers, forConsole)
	driver, can := opened.(failures.Driver)
	if !can {
		return out, b.errorf("%w: the failure store cannot take messages out of this broker", broker.ErrUnsupported)
	}
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	out = failures.Broker{Name: b.Name, Driver: driver, Rules: forConsole.Rules, Releases: b.releases()}
	b.guard = &drainGuard{served: b, broker: opened, driver: driver, stopped: new(sync.Map)}
	out.NoReceipts = !svc.Config.needsReceipts()
	out.Drain = b.guard.drain
	out.MissingHint = b.deadLettersHint
	out.ID = string(BrokerIDOf(b.Config.URL))
	b.useFullNames(ctx, opened)
	svc.resolveAddresses(ctx, b, opened)
	out.Queues, all = b.queuesToDrain(opened)
	b.finder = &queueFinder{served: b, driver: opened, named: out.Queues}
	out.Inboxes, err = svc.openInboxes(ctx, b, opened)
	return out, errors.Join(all, err)
}

func (svc *StoreService) openInboxes(ctx context.Context, b *ServedBroker, driver Broker) (out []failures.Inbox, all error) {
	for _, in := range b.Inboxes {
		records, err := svc.openInbox(ctx, in.Store)
		if err != nil {
			all = errors.Join(all, in.Queue.errorf("the inbox: %w", err))
			continue
		}
		queue, _ := resolve.Queue(ctx, driver, in.Queue.Name) // after an error, it returns the name unchanged, and the store can match other spellings itself
		out = append(out, failures.Inbox{Queue: queue, Consumer: in.Consumer, Records: records})
	}
	return out, all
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

func (svc *StoreService) openInbox(ctx context.Context, c StoreConfig) (Store, error) {
	c = cmp.Or(c, svc.Config.Store)
	c.URL = cmp.Or(c.URL, svc.Config.Store.URL)
	if err := c.checkExists(); err != nil {
		return nil, err
	}
	return svc.openDatabase(ctx, c)
}

// queuesToDrain returns the failure queues that the entry names, each once. To drain a queue is to move its messages
// into the store. The queues that patterns match are added later, by the finder.
func (b *ServedBroker) queuesToDrain(driver broker.Places) (queues []string, all error) {
	if b.takesNothing {
		return nil, nil
	}
	for _, q := range b.Queues {
		parked, _ := driver.ParkedPlace(q.Name)
		if slices.ContainsFunc(b.Queues, func(source Named) bool { return source.Name == parked }) {
			all = errors.Join(all, q.errorf("%w: the parked queue of this queue is also named as a source", broker.ErrConfig))
		}
		queues = append(queues, parked)
	}
	if len(b.queuePatterns) > 0 && b.Config.SharedParked { // all queues park in the same one, so any name leads to it
		parked, _ := driver.ParkedPlace(b.queuePatterns[0].Name)
		queues = append(queues, parked)
	}
	for _, q := range b.DeadLetters {
		if isHoldQueue(driver, q.Name) {
			all = errors.Join(all, q.errorf("%w: %w", broker.ErrConfig, errInternalQueue))
		}
		queues = append(queues, q.Name)
	}
	slices.Sort(queues)
	return slices.Compact(queues), all
}

// isHoldQueue reports whether queue is a hold queue, whose messages will return to their work queue by themselves. Each
// driver adds its own ending to the work queue's name, so this tries each prefix of queue as that name. SQS keeps
// ".fifo" at the very end.
func isHoldQueue(driver broker.Places, queue string) bool {
	stem := strings.TrimSuffix(queue, ".fifo")
	for end := 1; end < len(stem); end++ {
		if driver.HoldPlace(stem[:end]+queue[len(stem):]) == queue {
			return true
		}
	}
	return false
}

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

// StoreService opens the failure store, the brokers and the console that a [ServeConfig] describes. Close it, even after an
// error.
type StoreService struct {
	Config    *ServeConfig
	Open      func(context.Context, Config) (Broker, error)
	OpenStore func(context.Context, StoreConfig) (Store, error)

	// Files are those from which Config was read. ForgetHeaders ends the use of its custom headers.
	Files         settings.Versions
	ForgetHeaders func()

	store          *failures.Store // set by Server
	mirror         *siteMirror     // set by Site; may be nil
	inherited      *StoreService   // has the connections of the service that this one replaces; may be nil
	brokers        map[Config]Broker
	consoleBrokers []console.Broker
	polledSources  func() []string // of holdfast console, which has no site; may be nil
	databases      map[StoreConfig]Store
}

// Close closes the brokers and the databases.
func (k *StoreService) Close() {
	k.mirror.close()
	k.mirror = nil
	for _, b := range k.brokers {
		_ = b.Close() // all that was done is durable
	}
	for _, db := range k.databases {
		db.Close()
	}
	clear(k.brokers)
	clear(k.databases)
}

// openDriver opens each broker once.
func (k *StoreService) openDriver(ctx context.Context, b *ServedBroker) (Broker, error) {
	c := b.Config
	c.Management = b.Management
	if k.brokers == nil {
		k.brokers = map[Config]Broker{}
	}
	if k.inherited != nil && k.inherited.brokers[c] != nil {
		k.brokers[c] = k.inherited.brokers[c]
	}
	if k.brokers[c] == nil {
		opened, err := k.Open(ctx, c)
		if err != nil {
			return nil, err
		}
		k.brokers[c] = opened
	}
	return k.brokers[c], nil
}

// openStoreDatabase opens the database of the failure store.
func (k *StoreService) openStoreDatabase(ctx context.Context) (Store, error) {
	c := k.Config.Store
	c.Bulk = true
	return k.openDatabase(ctx, c)
}

func (k *StoreService) openOutbox(ctx context.Context) (Store, error) {
	if k.Config.Outbox.URL == "" {
		return k.openStoreDatabase(ctx)
	}
	return k.openDatabase(ctx, k.Config.Outbox)
}

func (k *StoreService) openDatabase(ctx context.Context, c StoreConfig) (Store, error) {
	if k.databases == nil {
		k.databases = map[StoreConfig]Store{}
	}
	if k.inherited != nil && k.inherited.databases[c] != nil {
		k.databases[c] = k.inherited.databases[c]
	}
	if k.databases[c] == nil {
		db, err := k.OpenStore(ctx, c)
		if err != nil {
			return nil, err
		}
		k.databases[c] = db
	}
	return k.databases[c], nil
}

// Store returns the failure store if it exists. It creates nothing.
func (k *StoreService) Store(ctx context.Context) (*failures.Store, error) {
	if err := k.Config.Store.checkExists(); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", k.Config.Store.displayName(), failures.ErrNoStore)
	}
	db, err := k.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	s := failures.New(db)
	return s, s.Check(ctx)
}

// Server returns a server that does not run yet. Databases and brokers may be down.
func (k *StoreService) Server(ctx context.Context, logger *slog.Logger) (*failures.Server, error) {
	if k.Config.Store.URL == LocalStore || k.Config.Store.URL == WatchStore {
		if err := os.MkdirAll(localFolder, 0o700); err != nil {
			return nil, fmt.Errorf("%w: start serve in a folder that it may write to, or set HOLDFAST_STORE", err)
		}
	}
	db, all := k.openStoreDatabase(ctx)
	c := failures.ServerConfig{Policy: k.Config.Policy, Lease: k.Config.Lease, Logger: logger, Notifier: k.Config.Webhook, ConsoleURL: k.Config.Console.Access.PublicURL}
	c.Site = k.Config.Console.Name
	c.ReceiptQueue = k.Config.ReceiptQueue
	for _, b := range k.Config.Brokers {
		opened, err := k.openBroker(ctx, b)
		c.Brokers = append(c.Brokers, opened)
		all = errors.Join(all, err)
	}
	if all != nil {
		return nil, all
	}
	for _, b := range k.Config.Brokers {
		b.guard.logger = logger
	}
	k.Config.linkFinders()
	k.store = failures.New(db)
	server, err := failures.NewServer(k.store, c)
	if err != nil {
		return nil, err
	}
	if k.Config.OnlyWatches() {
		which := "all queues"
		if !k.Config.namesNoQueue() {
			which = "the queues of the file"
		}
		logger.Info("holdfast: watching "+which+", and moving no message", "database", k.Config.Store.displayName())
		return server, nil
	}
	logger.Info("holdfast: keeping failed messages", "server", server.Name(), "database", k.Config.Store.displayName())
	for i, b := range c.Brokers {
		text := "holdfast: taking messages only out of these queues"
		if k.Config.Brokers[i].HasPatterns() {
			text = "holdfast: taking messages out of these queues, and of those that the patterns match"
		}
		logger.Info(text, "broker", b.Name, "queues", b.Queues)
	}
	return server, nil
}

// openBroker returns as much as it could open, and all errors.
func (k *StoreService) openBroker(ctx context.Context, b *ServedBroker) (out failures.Broker, all error) {
	b.takesNothing = k.Config.OnlyWatches()
	opened, err := k.openDriver(ctx, b)
	if err != nil {
		return out, b.errorf("%w", err)
	}
	if err := k.Config.checkSensitiveKeys(opened); err != nil {
		return out, b.errorf("sensitive_keys: %w", err)
	}
	shown := console.Broker{Name: b.Name, Driver: opened, Rules: b.rules(opened)}
	b.chosen = nil
	for _, q := range b.Queues {
		b.chosen = append(b.chosen, patternOf(q))
	}
	b.resolveNames(ctx, opened)
	for _, q := range b.chosen {
		shown.Queues = append(shown.Queues, q.queue())
	}
	slices.Sort(shown.Queues)
	shown.Queues = slices.Compact(shown.Queues)
	k.consoleBrokers = append(k.consoleBrokers, shown)
	driver, can := opened.(failures.Driver)
	if !can {
		return out, b.errorf("%w: the failure store cannot take messages out of this broker", broker.ErrUnsupported)
	}
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	out = failures.Broker{Name: b.Name, Driver: driver, Rules: shown.Rules, Releases: b.releases()}
	b.guard = &drainGuard{served: b, broker: opened, driver: driver, stopped: new(sync.Map)}
	out.NoReceipts = !k.Config.needsReceipts()
	out.Drain = b.guard.drain
	out.MissingHint = b.deadLettersHint
	out.ID = string(BrokerIDOf(b.Config.URL))
	b.useFullNames(ctx, opened)
	k.resolveAddresses(ctx, b, opened)
	out.Queues, all = b.queuesToDrain(opened)
	b.finder = &queueFinder{served: b, driver: opened, named: out.Queues}
	out.Inboxes, err = k.openInboxes(ctx, b, opened)
	return out, errors.Join(all, err)
}

func (k *StoreService) openInboxes(ctx context.Context, b *ServedBroker, driver Broker) (out []failures.Inbox, all error) {
	for _, in := range b.Inboxes {
		records, err := k.openInbox(ctx, in.Store)
		if err != nil {
			all = errors.Join(all, in.Queue.errorf("the inbox: %w", err))
			continue
		}
		queue, _ := resolve.Queue(ctx, driver, in.Queue.Name) // the broker may be down, and the store knows spellings too
		out = append(out, failures.Inbox{Queue: queue, Consumer: in.Consumer, Records: records})
	}
	return out, all
}

// Opened returns the broker of that name. Call [StoreService.Server] first.
func (k *StoreService) Opened(name string) (console.Broker, bool) {
	for _, b := range k.consoleBrokers {
		if b.Name == name {
			return b, true
		}
	}
	return console.Broker{}, false
}

func (k *StoreService) openInbox(ctx context.Context, c StoreConfig) (Store, error) {
	c = cmp.Or(c, k.Config.Store)
	c.URL = cmp.Or(c.URL, k.Config.Store.URL)
	if err := c.checkExists(); err != nil {
		return nil, err
	}
	return k.openDatabase(ctx, c)
}

// queuesToDrain returns the queues to drain, each once.
func (b *ServedBroker) queuesToDrain(names broker.Places) (queues []string, all error) {
	if b.takesNothing {
		return nil, nil
	}
	for _, q := range b.Queues {
		parked, _ := names.ParkedPlace(q.Name)
		if slices.ContainsFunc(b.Queues, func(source Named) bool { return source.Name == parked }) {
			all = errors.Join(all, q.errorf("%w: the parked queue of this queue is also named as a source", broker.ErrConfig))
		}
		queues = append(queues, parked)
	}
	if len(b.queuePatterns) > 0 && b.Config.SharedParked {
		parked, _ := names.ParkedPlace(b.queuePatterns[0].Name)
		queues = append(queues, parked)
	}
	for _, q := range b.DeadLetters {
		if isHoldQueue(names, q.Name) {
			all = errors.Join(all, q.errorf("%w: %w", broker.ErrConfig, errInternalQueue))
		}
		queues = append(queues, q.Name)
	}
	slices.Sort(queues)
	return slices.Compact(queues), all
}

// isHoldQueue asks the driver, because each adds its own ending to the name of the source.
func isHoldQueue(names broker.Places, queue string) bool {
	stem := strings.TrimSuffix(queue, ".fifo")
	for end := 1; end < len(stem); end++ {
		if names.HoldPlace(stem[:end]+queue[len(stem):]) == queue {
			return true
		}
	}
	return false
}

package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// StoreService opens the failure store, the brokers and the console that a [ServeConfig] describes, and owns their
// connections. Serve calls [StoreService.Site], `serve --check` calls [StoreService.Check], and `holdfast console`
// calls [StoreService.Mirror]. Close it, even after an error.
type StoreService struct {
	Config    *ServeConfig
	Open      func(context.Context, Config) (Broker, error)
	OpenStore func(context.Context, StoreConfig) (Store, error)

	// Files are those from which Config was read.
	Files settings.Versions

	// Config.Headers names the headers in which the user's own code records failures. They are registered for the whole
	// process, and ForgetHeaders undoes that.
	ForgetHeaders func()

	store          *failures.Store // set by Server or Mirror
	mirror         *siteMirror     // set by Site if serve only watches; may be nil
	predecessor    *StoreService   // after a reload, has the connections of the previous service; otherwise nil
	brokers        map[Config]Broker
	consoleBrokers []console.Broker // the opened brokers, as the console needs them
	polledSources  func() []string  // set by Mirror: the queues whose held messages the console's pages count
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
	return svc.brokers[c], nil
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
	s := failures.New(db)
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
	svc.store = failures.New(db)
	server, err := failures.NewServer(svc.store, serverConfig)
	if err != nil {
		return nil, err
	}
	svc.logMode(logger, server, serverConfig.Brokers)
	return server, nil
}

// logMode says at the start whether serve only watches, or from which queues it takes messages.
func (svc *StoreService) logMode(logger *slog.Logger, server *failures.Server, brokers []failures.Broker) {
	if svc.Config.OnlyWatches() {
		which := "all queues"
		if !svc.Config.namesNoQueue() {
			which = "the queues of the file"
		}
		logger.Info("holdfast: watching "+which+", and moving no message", "database", svc.Config.Store.displayName())
		return
	}
	logger.Info("holdfast: keeping failed messages", "server", server.Name(), "database", svc.Config.Store.displayName())
	for i, b := range brokers {
		text := "holdfast: taking messages only out of these queues"
		if svc.Config.Brokers[i].HasPatterns() {
			text = "holdfast: taking messages out of these queues, and of those that the patterns match"
		}
		logger.Info(text, "broker", b.Name, "queues", b.Queues)
	}
}

package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// minCostlyScanInterval is the shortest time between two scans on SQS and Pub/Sub, where listing the failure queues
// takes paid calls for each queue.
const minCostlyScanInterval = 5 * time.Minute

// SiteConfig says how a [Site] watches its brokers.
type SiteConfig struct {
	// Monitor returns the configuration of one broker's monitor.
	Monitor func(b *ServedBroker) BrokerMonitorConfig

	// Previous is the site that this one replaces. It may be nil.
	Previous *Site

	// NewCopyFolder makes a private folder for the temporary copy of dead letters that the console shows if serve only
	// watches. It may be nil.
	NewCopyFolder func() (string, error)

	Logger *slog.Logger
}

// Site is all that serve runs for one version of its configuration: the failure store's server, and for each broker a
// monitor (the doctor's polls) and a loop that scans for failure queues. A reload builds a new Site on the same
// connections. [Site.Run] starts the parts.
type Site struct {
	Service *StoreService
	Server  *failures.Server

	brokers []*siteBroker // the primary broker first
	logger  *slog.Logger
}

// siteBroker is a broker of a running site.
type siteBroker struct {
	*ServedBroker
	monitor *BrokerMonitor

	// A receipt is a consumer's report on a replayed message: see [Site.bindReceipts].
	mu         sync.Mutex
	receiptErr error    // why the consumers of some namespace cannot send receipts
	bound      []string // the namespaces whose consumers can; only scanLoop uses it, so it needs no lock
}

// Site opens the store and the brokers, which may be down. The site does not run yet.
func (svc *StoreService) Site(ctx context.Context, c SiteConfig) (*Site, error) {
	server, err := svc.Server(ctx, c.Logger)
	if err != nil {
		return nil, err
	}
	if c.Previous != nil {
		server.Succeed(c.Previous.Server)
	}
	svc.Config.Console.WriteError = server.WriteError
	svc.Config.logFoundHosts(c.Previous, c.Logger)
	s := &Site{Service: svc, Server: server, logger: c.Logger}
	primary := svc.Config.Watched()
	s.add(primary, c)
	for _, b := range svc.Config.Brokers {
		if b != primary {
			s.add(b, c)
		}
	}
	s.watchQueues()
	s.openMirror(ctx, c.NewCopyFolder)
	return s, nil
}

func (s *Site) add(b *ServedBroker, c SiteConfig) {
	cfg := c.Monitor(b)
	cfg.Browser = b.guard.broker
	cfg.VHost = VHostOf(b.Config.URL)
	cfg.Logger = c.Logger.With("broker", b.Name)
	cfg.keepRunning = c.Previous != nil || len(s.brokers) > 0
	if len(s.brokers) > 0 {
		cfg.storeMonitor = s.brokers[0].monitor
	}
	added := &siteBroker{ServedBroker: b, monitor: NewBrokerMonitor(cfg)}
	if c.Previous != nil {
		added.continueFrom(c.Previous)
	}
	s.brokers = append(s.brokers, added)
}

// continueFrom takes over what the previous site knew about the same broker. With the last poll, a reload resets no
// alert. With the queues that the guard has refused, it does not deliver their live messages again.
func (b *siteBroker) continueFrom(previous *Site) {
	for _, old := range previous.brokers {
		if old.Name == b.Name && old.Config == b.Config {
			b.monitor.latest = old.monitor.lastResult()
			b.guard.stopped = old.guard.stopped
		}
	}
}

// Run works until ctx ends. It only fails if the configuration can never work.
func (s *Site) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	errs := make([]error, len(s.brokers))
	for i, b := range s.brokers {
		running.Go(func() { s.scanLoop(ctx, b) })
		running.Go(func() {
			errs[i] = b.monitor.Run(ctx)
			stop() // a monitor that fails ends the whole site
		})
	}
	if m := s.Service.mirror; m != nil {
		running.Go(func() {
			if err := m.Run(ctx); err != nil {
				s.logger.Error("holdfast: the console can no longer replay dead letters", "error", err)
			}
		})
	}
	err := s.Server.Run(ctx)
	stop()
	running.Wait()
	return errors.Join(append(errs, err)...)
}

// scanLoop lists and counts a broker's failure queues at intervals, until ctx ends. After each scan, it tells the
// server which queues the configuration's patterns match, and records in the store how many failed messages remain on
// the broker.
func (s *Site) scanLoop(ctx context.Context, b *siteBroker) {
	recorder := untakenRecorder{memos: s.Service.store.Memos, broker: b.ServedBroker}
	for retry := time.Second; ; {
		catalog := b.guard.newCatalog()
		before := b.finder.current()
		found := b.finder.scan(ctx, catalog, b.monitor.cfg.Timeout)
		limited, cancel := context.WithTimeout(ctx, b.monitor.cfg.Timeout)
		b.guard.useCatalog(catalog)
		if ctx.Err() == nil {
			s.logChanges(b, before, found)
			s.Server.SetFoundQueues(b.Name, found.names())
			s.bindReceipts(limited, b, found.namespaces)
		}
		cancel()
		pause := b.monitor.cfg.Every
		switch {
		case catalog.CostlyList:
			pause = max(pause, minCostlyScanInterval)
		case len(b.troubles()) > 0:
			pause = min(pause, retry)
			retry = 2 * pause
		}
		next := time.Now().Add(pause)
		// The server reports a database that fails. At the first start, its tables may not exist yet.
		for recorder.record(ctx, found, pause+b.monitor.cfg.Timeout) != nil && time.Now().Before(next) && ctx.Err() == nil {
			wait.Sleep(ctx, time.Second)
		}
		b.recountUntil(ctx, next)
		if !wait.Sleep(ctx, time.Until(next)) || ctx.Err() != nil {
			return
		}
	}
}

// recountUntil counts the failure queues again during a long pause between two scans. That matters on SQS, where only
// new dead letters show that a service fails, and where counting is cheap although listing is not.
func (b *siteBroker) recountUntil(ctx context.Context, end time.Time) {
	_, countsCheaply := b.finder.driver.(optional.TotalsCounter)
	pause := max(b.monitor.cfg.Every, queueWatchInterval)
	for countsCheaply && time.Until(end) > pause && wait.Sleep(ctx, pause) {
		b.finder.recount(ctx, b.monitor.cfg.Timeout)
	}
}

// logChanges logs the queues that the patterns have begun or ceased to match, and the first of a series of failed
// scans.
func (s *Site) logChanges(b *siteBroker, before, now *foundQueues) {
	for _, queue := range now.names() {
		if _, known := before.matched[queue]; !known {
			s.logger.Info("holdfast: taking messages out of a queue that a pattern matches", "broker", b.Name, "queue", queue)
		}
	}
	for _, queue := range before.names() {
		if _, kept := now.matched[queue]; !kept {
			s.logger.Info("holdfast: leaving a queue that is gone or in use", "broker", b.Name, "queue", queue)
		}
	}
	if now.err != nil && b.HasPatterns() && (before.err == nil || errors.Is(before.err, errNotScanned)) {
		s.logger.Error("holdfast: new queues may not be found", "broker", b.Name, "error", now.err)
	}
}

// bindReceipts lets the consumers of other namespaces reach serve's receipt queue, on which they report the outcome of
// replayed messages. Only RabbitMQ needs it: a parked queue's name has no namespace there, so serve may take and replay
// the messages of consumers in any namespace.
func (s *Site) bindReceipts(ctx context.Context, b *siteBroker, namespaces []string) {
	driver, isRabbitMQ := b.guard.broker.(*rabbitmq.Broker)
	b.bound = slices.DeleteFunc(b.bound, func(bound string) bool { return !slices.Contains(namespaces, bound) })
	receiptQueue := sync.OnceValues(func() (string, error) { return s.Service.receiptQueue(ctx) })
	var all error
	for _, namespace := range namespaces {
		if !isRabbitMQ || slices.Contains(b.bound, namespace) {
			continue
		}
		queue, err := receiptQueue()
		if err == nil {
			err = driver.CollectFrom(ctx, queue, namespace)
		}
		if err != nil {
			all = errors.Join(all, fmt.Errorf("collecting receipts of the namespace %s on %s: %w", namespace, b.Name, err))
			continue
		}
		b.bound = append(b.bound, namespace)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if all != nil && b.receiptErr == nil && !errors.Is(all, failures.ErrNoStore) {
		s.logger.Error("holdfast: replays to some queues get no receipts", "error", all)
	}
	b.receiptErr = all
}

// receiptQueue returns the configured name of the receipt queue, or else the one that the store has chosen.
func (svc *StoreService) receiptQueue(ctx context.Context) (string, error) {
	if svc.Config.ReceiptQueue != "" {
		return svc.Config.ReceiptQueue, nil
	}
	return svc.store.Box(ctx)
}

// troubles returns what fails in the broker's scans: the list that its patterns need, or the binding of receipts.
func (b *siteBroker) troubles() (all []failures.TaskError) {
	if found := b.finder.current(); found.noList && b.HasPatterns() {
		all = append(all, failures.TaskError{Broker: b.Name, Err: fmt.Errorf("finding the queues of %s: %w", b.Name, found.err)})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.receiptErr != nil {
		all = append(all, failures.TaskError{Broker: b.Name, Err: b.receiptErr})
	}
	return all
}

// Troubles returns an error for each of the site's tasks that currently fails.
func (s *Site) Troubles() []failures.TaskError {
	all := s.Server.TaskErrors()
	for _, b := range s.brokers {
		all = append(all, b.troubles()...)
		if err := b.hostList.current().err; err != nil {
			all = append(all, failures.TaskError{Broker: b.Name, Err: err})
		}
	}
	return all
}

// Trouble returns [Site.Troubles] as one error, or nil.
func (s *Site) Trouble() (all error) {
	for _, t := range s.Troubles() {
		all = errors.Join(all, t.Err)
	}
	return all
}

// storeWorks reports whether this process and its database work, whatever its brokers do.
func (s *Site) storeWorks() bool {
	return !slices.ContainsFunc(s.Server.TaskErrors(), func(t failures.TaskError) bool { return t.Broker == "" })
}

// Console returns the site's console. localUser is the name in the audit log if nobody has to sign in.
func (s *Site) Console(ctx context.Context, localUser string) (http.Handler, error) {
	for i, shown := range s.Service.consoleBrokers {
		at := slices.IndexFunc(s.brokers, func(b *siteBroker) bool { return b.Name == shown.Name })
		s.Service.consoleBrokers[i].Look = s.brokers[at].consoleLook
	}
	return s.Service.Console(ctx, s.brokers[0].monitor, localUser, s.logger)
}

// consoleLook returns what the console shows about the broker: the monitor's last poll, and the results of the last
// scan and of the watch.
func (b *siteBroker) consoleLook() console.Look {
	look := b.monitor.consoleLook(b.ServedBroker)
	found := b.finder.current()
	look.Sources = found.sources()
	if b.watch.onlyWatches {
		look.Sources = slices.Clone(found.parking)
	}
	look.Sources = slices.DeleteFunc(look.Sources, b.leavesOut)
	look.Unwatched = b.watch.current().gaps
	look.OnlyWatches = b.watch.onlyWatches
	look.Untaken = found.untaken
	look.Refused = b.guard.refused()
	look.Unlisted = found.err
	return look
}

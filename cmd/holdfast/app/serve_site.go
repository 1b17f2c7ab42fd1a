package app

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// A [Site] runs serve's work on its brokers. This file has its start, its scans for failure queues, and its metrics and
// health.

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

	// A receipt is a consumer's report on a replayed message. Consumers in other namespaces need a binding to send
	// one: see [Site.bindReceipts].
	mu              sync.Mutex
	receiptErr      error    // why the consumers of some namespace cannot send receipts
	boundNamespaces []string // the namespaces whose consumers can; only scanLoop uses it, so it needs no lock
}

// Site opens the store and the brokers, which may be down. The site does not run yet.
func (svc *StoreService) Site(ctx context.Context, c SiteConfig) (*Site, error) {
	server, err := svc.Server(ctx, c.Logger)
	if err != nil {
		return nil, err
	}
	if c.Previous != nil {
		server.TakeOverFrom(c.Previous.Server) // so that it can end that server's alarm about failed writes
	}
	svc.Config.Console.WriteError = server.WriteError // lets the console show that the store cannot be written
	svc.Config.logHostChanges(c.Previous, c.Logger)
	s := &Site{Service: svc, Server: server, logger: c.Logger}
	primary := svc.Config.PrimaryBroker()
	s.addBroker(primary, c)
	for _, b := range svc.Config.Brokers {
		if b != primary {
			s.addBroker(b, c)
		}
	}
	s.watchQueues()
	s.openMirror(ctx, c.NewCopyFolder) // the console's temporary copy of dead letters, if serve only watches
	return s, nil
}

// addBroker gives an opened broker its monitor. The primary broker must be added first.
func (s *Site) addBroker(b *ServedBroker, c SiteConfig) {
	cfg := c.Monitor(b)
	cfg.Browser = b.guard.broker
	cfg.VHost = VHostOf(b.Config.URL)
	cfg.Logger = c.Logger.With("broker", b.Name)
	isPrimary := len(s.brokers) == 0
	cfg.keepRunning = c.Previous != nil || !isPrimary
	if !isPrimary {
		cfg.storeMonitor = s.brokers[0].monitor
	}
	added := &siteBroker{ServedBroker: b, monitor: NewBrokerMonitor(cfg)}
	if c.Previous != nil {
		added.continueFrom(c.Previous)
	}
	s.brokers = append(s.brokers, added)
}

// continueFrom takes over what the previous site knew about the same broker.
func (b *siteBroker) continueFrom(previous *Site) {
	for _, old := range previous.brokers {
		if old.Name == b.Name && old.Config == b.Config {
			b.monitor.latest = old.monitor.lastResult() // so that a reload resets no alert
			b.guard.stopped = old.guard.stopped         // so that serve does not read again a queue where it has met live work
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

// Troubles returns an error for each of the site's tasks that currently fails.
func (s *Site) Troubles() []failures.TaskError {
	all := s.Server.TaskErrors()
	for _, b := range s.brokers {
		all = append(all, b.troubles()...)
		if err := b.hostList.current().err; err != nil { // from listing the virtual hosts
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

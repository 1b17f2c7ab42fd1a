package app

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

// `holdfast console` is a serve that only watches, and whose databases are deleted when it ends. This file has all
// that sets it apart.

// TemporaryConfig has what the command line of `holdfast console` adds to serve's configuration.
type TemporaryConfig struct {
	// Folder gets the databases. The caller deletes it.
	Folder string

	// Each of Names is a work queue, a topic or a failure queue. Without any, the console shows the queues that the
	// file names, or else all.
	Names []string

	// AcceptCharge allows a first read that has side effects, such as counting as a delivery.
	AcceptCharge bool

	// Logger gets the warnings that no page shows.
	Logger *slog.Logger
}

// MakeTemporary turns a complete configuration into that of `holdfast console`. Of the file, that uses the primary
// broker, the sign-in and the rules for messages. It uses no database and no webhook of it.
func (c *ServeConfig) MakeTemporary(t TemporaryConfig) {
	b := c.PrimaryBroker()
	if len(t.Names) == 0 && !b.HasPatterns() { // with patterns, all queues are looked up
		for _, q := range slices.Concat(b.Queues, b.DeadLetters) {
			t.Names = append(t.Names, q.Name)
		}
	}
	b.Queues = nil
	b.Inboxes = nil
	b.Config.Name = "holdfast console" // the name of the connection
	c.Brokers = []*ServedBroker{b}
	c.Mode = Watching
	c.Store = StoreConfig{URL: SQLiteURL(filepath.Join(t.Folder, "watch.db"))}
	c.Outbox = StoreConfig{}
	c.Webhook = nil
	if c.Policy = policyWithoutRetention(c.Policy); c.Policy != nil {
		for i := range c.Policy.Teams {
			c.Policy.Teams[i].Notifier = nil
		}
	}
	c.temporary = &t
}

// TemporarySite returns the site of a configuration that was made temporary. It has listed the failure queues, and
// copies their messages once it runs. newMonitor is as in [SiteConfig].
func (svc *StoreService) TemporarySite(ctx context.Context, newMonitor func(*ServedBroker) BrokerMonitorConfig) (*Site, error) {
	t := svc.Config.temporary
	mustExist := Config{URL: svc.Config.PrimaryBroker().Config.URL, MustExist: true}
	if missing, hasNoBroker := errors.AsType[*embedded.NoBrokerError](mustExist.checkExists()); hasNoBroker { // the path may be mistyped
		t.Logger.Warn("holdfast: the embedded broker does not exist, and is created empty", "folder", missing.Dir)
	}
	// The pages show what serve would log, such as alarms and a broker that is down.
	s, err := svc.Site(ctx, SiteConfig{Monitor: newMonitor, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	if err := svc.store.Migrate(ctx); err != nil { // the first page may come before the server runs
		return nil, err
	}
	b := s.brokers[0]
	b.monitor.oldestAges.sifter = nil // only metrics need that read, and it would hide a message from the copy
	b.finder.lookup = &queueLookup{served: b.ServedBroker, broker: b.guard.broker, names: t.Names}
	b.watch.followLookup(b)
	svc.Config.Console.ServeConfig = func() string {
		return b.serveConfig(&b.finder.current().lookupResult, len(t.Names) == 0, svc.Formats.Custom())
	}
	copyConfig := s.mirrorConfigs(svc.Config.Policy)[0]
	copyConfig.Find = b.lookUpForMirror
	copyConfig.Temporary = true
	copyConfig.AcceptCharge = t.AcceptCharge
	copyConfig.Logger = t.Logger
	return s, s.openMirrorIn(ctx, t.Folder, copyConfig)
}

// followLookup has the watch poll the work queues of the copied failure queues, beside those that the names mean.
func (w *queueWatch) followLookup(b *siteBroker) {
	w.temporary = true
	w.drainedSources = func() []string { return slices.Concat(w.failureSources().parking, w.failureSources().deadLettering) }
	w.shouldWatch = b.watchesByPattern
	if len(b.finder.lookup.names) > 0 {
		w.shouldWatch = b.finder.lookup.isNamed
	}
}

// lookUpForMirror lists and counts the failure queues, and returns those to copy.
func (b *siteBroker) lookUpForMirror(ctx context.Context) ([]failures.MirrorSource, error) {
	found, err := b.finder.lookup.find(ctx, b.catalog(b.guard.broker, DefaultTimeout))
	if err != nil {
		return nil, err
	}
	if !b.watch.billed { // the list's numbers lag, so the first recount would seem to show new dead letters
		found.forgetListedCounts()
	}
	b.finder.count(ctx, found, DefaultTimeout)
	b.finder.latest.Store(found)
	return found.toCopy, nil
}

// recountLoop counts the failure queues of the last lookup until ctx ends. It does not where requests are billed,
// because the mirror counts them too while a page is open.
func (s *Site) recountLoop(ctx context.Context, b *siteBroker) {
	for !b.watch.billed && wait.Sleep(ctx, queueWatchInterval) {
		if !s.Service.mirror.Status().Reading { // a read hides messages from a count
			b.finder.recount(ctx, DefaultTimeout)
		}
	}
}

// temporaryLook is [siteBroker.consoleLook] for `holdfast console`, whose copy says itself what it lacks. Its sources
// are the work queues that have a parked queue, unless they are known to be gone.
func (b *siteBroker) temporaryLook() console.Look {
	look := b.monitor.consoleLook(b.ServedBroker)
	coverage := b.watch.latest.Load()
	look.Sources = slices.DeleteFunc(slices.Clone(b.finder.current().parking), func(source string) bool {
		isGone := coverage != nil && slices.Contains(coverage.deleted, source)
		return isGone || matchesAny(b.ignored, source)
	})
	return look
}

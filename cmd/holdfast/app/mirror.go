package app

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

// This file makes the mirror on which `holdfast console` works: it finds the failure queues to copy, and watches their
// work queues. Start at [StoreService.Mirror].

// Mirror sets up `holdfast console`, which shows the primary broker's failed messages without moving them. It returns a
// mirror, which does not run yet, and keeps its copies in svc's database. Use it instead of [StoreService.Server].
//
// Each of names is a work queue, a topic or a failure queue. Without names, the mirror finds all failure queues.
// acceptCharge allows a first read that has side effects, such as counting as a delivery.
func (svc *StoreService) Mirror(ctx context.Context, names []string, acceptCharge bool, logger *slog.Logger) (*failures.Mirror, error) {
	b := svc.Config.PrimaryBroker()
	mustExist := Config{URL: b.Config.URL, MustExist: true}
	if missing, hasNoBroker := errors.AsType[*embedded.NoBrokerError](mustExist.checkExists()); hasNoBroker { // the path may be mistyped
		cmp.Or(logger, slog.Default()).Warn("holdfast: the embedded broker does not exist, and is created empty", "folder", missing.Dir)
	}
	opened, err := svc.openDriver(ctx, b)
	if err != nil {
		return nil, err
	}
	svc.consoleBrokers = []console.Broker{{Name: b.Name, Driver: opened, Rules: b.limitsLookup(opened)}}
	if err := svc.Config.checkSensitiveKeys(opened); err != nil {
		return nil, b.errorf("sensitive_keys: %w", err)
	}
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	sources := &mirrorSources{served: b, broker: opened, names: names}
	m, err := failures.NewMirror(ctx, failures.New(db), failures.MirrorConfig{
		Broker: b.Name, Driver: opened, Rules: b.limitsLookup(opened), Find: sources.find, Unread: sources.whyIncomplete,
		AcceptCharge: acceptCharge, Policy: svc.Config.Policy, Logger: logger,
	})
	svc.Config.Console.Mirror = m
	svc.Config.Console.ServeConfig = func() string { return b.serveConfig(sources.latest.Load(), len(names) == 0) }
	svc.store = failures.New(db)
	// The watch gives the queues their states: see [StoreService.WatchForMirror].
	b.watch = sources.newWatch(svc.consoleBrokers[0])
	b.watch.lastScan = func() *foundQueues { return sources.countsAsScan(m.Status()) }
	svc.polledSources = func() []string { return sources.queuesWhoseHoldsToCount(m.Status()) }
	return m, err
}

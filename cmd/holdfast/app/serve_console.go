package app

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"slices"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// Console returns the handler of the web console. Call [StoreService.Server] or [StoreService.Mirror] first, to open
// the brokers. monitor polls the primary broker. localUser is the name in the audit log if nobody has to sign in.
func (svc *StoreService) Console(ctx context.Context, monitor *BrokerMonitor, localUser string, logger *slog.Logger) (http.Handler, error) {
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	c := svc.Config.Console
	primary := svc.Config.PrimaryBroker()
	c.Store = failures.New(db)
	c.Outbox, err = svc.openOutbox(ctx)
	if err != nil {
		return nil, err
	}
	c.Brokers = svc.consoleBrokers
	c.Logger = logger
	c.Access.Local = localUser
	if c.Mirror != nil { // `holdfast console`: its database is a temporary copy, which has no outbox
		c.Outbox = nil
	}
	if svc.mirror != nil { // a serve that only watches: its pages show a temporary copy of the dead letters
		c.Mirror = svc.mirror.Mirror
		c.Store = svc.mirror.store
	}
	c.Look = func() console.Look { return monitor.consoleLook(primary) }
	if svc.polledSources != nil { // `holdfast console`: the mirror knows the work queues
		c.Brokers = slices.Clone(c.Brokers)
		// That command has just one broker.
		c.Brokers[0].Look = func() console.Look {
			look := monitor.consoleLook(primary)
			look.Sources = svc.polledSources()
			return look
		}
	}
	return console.Handler(c)
}

// consoleLook returns the monitor's last poll of b, in the form that the console shows.
func (m *BrokerMonitor) consoleLook(b *ServedBroker) console.Look {
	last := m.lastResult()
	return console.Look{Broker: b.Name, VHost: VHostOf(b.Config.URL), Facts: last.facts, Report: last.report, Err: last.err}
}

// Console returns the site's console. localUser is the name in the audit log if nobody has to sign in.
func (s *Site) Console(ctx context.Context, localUser string) (http.Handler, error) {
	for i, shown := range s.Service.consoleBrokers {
		match := slices.IndexFunc(s.brokers, func(b *siteBroker) bool { return b.Name == shown.Name })
		s.Service.consoleBrokers[i].Look = s.brokers[match].consoleLook
	}
	return s.Service.Console(ctx, s.brokers[0].monitor, localUser, s.logger)
}

// consoleLook returns what the console shows about the broker: the monitor's last poll, and the results of the last
// scan and of the watch.
func (b *siteBroker) consoleLook() console.Look {
	look := b.monitor.consoleLook(b.ServedBroker)
	found := b.finder.current()
	look.Sources = found.matchedWorkQueues()
	if b.watch.onlyWatches {
		look.Sources = slices.Clone(found.parking) // no pattern takes a queue, so show those that have a parked queue
	}
	look.Sources = slices.DeleteFunc(look.Sources, b.isExcludedFromWatch)
	look.Unwatched = b.watch.lastCoverage().gaps // what the watch could not cover
	look.OnlyWatches = b.watch.onlyWatches
	look.Untaken = found.untaken
	look.Refused = b.guard.refused()
	look.Unlisted = found.err // why failure queues or their counts may be missing
	return look
}

// WithoutRevokedTokens is used after a reload has failed. Deleting a console token's file can cause that failure, and
// the old configuration would then keep the token valid.
//
// It returns an unopened copy of svc that refuses each token whose own file was deleted, emptied or changed, and the
// names of those tokens. It returns nil if there are none.
func (svc *StoreService) WithoutRevokedTokens() (_ *StoreService, revoked []string) {
	tokens := slices.Clone(svc.Config.Console.Access.Tokens)
	for i, t := range tokens {
		if settings.IsWithdrawn(t.Secret, svc.Config.tokenFiles[t.Secret]) {
			// Keep the token, with a secret that nobody knows. Without any token, the console could be left with no
			// login at all.
			tokens[i].Secret = rand.Text() + rand.Text()
			revoked = append(revoked, t.Name)
		}
	}
	if len(revoked) == 0 {
		return nil, nil
	}
	next := svc.Unopened()
	next.Config.Console.Access.Tokens = tokens
	return next, revoked
}

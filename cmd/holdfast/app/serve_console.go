package app

import (
	"context"
	"crypto/rand"
	"net/http"
	"slices"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// Console returns the site's web console. If nobody has to sign in, localUser is the name in the audit log, and key
// proves that user where the system cannot.
func (s *Site) Console(ctx context.Context, localUser string, key *ownerkey.Key) (_ http.Handler, err error) {
	svc := s.Service
	c := svc.Config.Console
	c.Store = svc.store
	c.PollQueues = s.pollQueues
	c.Logger = s.logger
	c.Access.Local = localUser
	c.OwnerKey = key
	if t := svc.Config.temporary; t != nil { // its database has no outbox
		c.Logger = t.Logger
	} else if c.Outbox, err = svc.openOutbox(ctx); err != nil {
		return nil, err
	}
	if svc.mirror != nil { // a serve that only watches: its pages show a temporary copy of the dead letters
		c.Mirror = svc.mirror.Mirror
		c.Store = svc.mirror.store
	}
	for _, shown := range svc.consoleBrokers {
		match := slices.IndexFunc(s.brokers, func(b *siteBroker) bool { return b.Name == shown.Name })
		shown.Look = s.brokers[match].consoleLook
		c.Brokers = append(c.Brokers, shown)
	}
	return console.Handler(c)
}

// consoleLook returns the monitor's last poll of b, in the form that the console shows.
func (m *BrokerMonitor) consoleLook(b *ServedBroker) console.Look {
	last := m.lastResult()
	return console.Look{Broker: b.Name, VHost: VHostOf(b.Config.URL), Facts: last.facts, Report: last.report, Err: last.err}
}

// consoleLook returns what the console shows about the broker: the monitor's last poll, and the results of the last
// scan and of the watch.
func (b *siteBroker) consoleLook() console.Look {
	if b.finder.lookup != nil {
		return b.temporaryLook()
	}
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

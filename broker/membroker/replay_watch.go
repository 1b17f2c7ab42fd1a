package membroker

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// ReportOutcome reports the outcome of a replayed message to whoever watches that replay. It implements [broker.OutcomeReporter].
func (s *session) ReportOutcome(replay string, n broker.News) {
	s.server.lock()
	defer s.server.unlock()
	if report := s.server.watchers[replay]; report != nil {
		s.server.afterUnlock(func() { report(n) })
	}
}

// Watch calls report with each outcome of a replay's messages, and implements [broker.Watcher]. A replay has at most
// one watcher, so a second one replaces the first.
func (b *Broker) Watch(ctx context.Context, replay string, report func(broker.News)) (stop func(), err error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.checkUsable(ctx); err != nil {
		return nil, err
	}
	b.server.watchers[replay] = report
	return func() {
		b.server.lock()
		defer b.server.unlock()
		delete(b.server.watchers, replay)
	}, nil
}

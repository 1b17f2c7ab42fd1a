package membroker

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// Tell implements [broker.Teller].
func (s *session) Tell(replay string, n broker.News) {
	s.server.lock()
	defer s.server.unlock()
	if told := s.server.watchers[replay]; told != nil {
		s.server.afterUnlock(func() { told(n) })
	}
}

// Watch implements [broker.Watcher], for one at a time.
func (b *Broker) Watch(ctx context.Context, replay string, told func(broker.News)) (stop func(), err error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.checkUsable(ctx); err != nil {
		return nil, err
	}
	b.server.watchers[replay] = told
	return func() {
		b.server.lock()
		defer b.server.unlock()
		delete(b.server.watchers, replay)
	}, nil
}

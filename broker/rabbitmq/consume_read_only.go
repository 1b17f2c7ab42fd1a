package rabbitmq

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// permissionPollInterval is how often a read-only session asks whether its permission is back. The broker does not announce it.
const permissionPollInterval = 2 * time.Second

// mayOpenReadOnly reports whether a session is of use although its declarations failed. Requests cannot be answered without publishing.
func mayOpenReadOnly(sub broker.Subscription, err error) bool {
	return sub.Reattach && !sub.Replies && errors.Is(err, broker.ErrPermission)
}

// beginReadOnly keeps the session from publishing until l is declared. Before that, a retry may have no way back.
func (s *session) beginReadOnly(l layout, refusal error) {
	err := classified(broker.ErrRefused, "failed messages wait until the permission is back: %s", unprefixedText(refusal))
	s.readOnly.Store(&err)
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: unprefixedText(err)})
	if !s.returnRouteMu.TryLock() {
		return // the session is over
	}
	go func() {
		defer s.returnRouteMu.Unlock()
		s.awaitPermission(l)
	}()
}

func (s *session) awaitPermission(l layout) {
	for wait.Sleep(s.ctx, permissionPollInterval) {
		found, err := s.broker.declareLayout(s.ctx, s.conn, l)
		if err == nil {
			s.endReadOnly(found)
			return
		}
		if !errors.Is(err, broker.ErrPermission) {
			s.end(err)
		}
	}
}

func (s *session) endReadOnly(found declareResult) {
	if s.hold != nil {
		s.hold.pollsAreCounted = found.holdLimited
	}
	s.readOnly.Store(nil)
	s.mu.Lock()
	consumed := s.consumerSeq > 0
	s.mu.Unlock()
	if s.hold != nil && consumed {
		s.hold.start()
	}
}

func (s *session) mayPublish() bool { return s.readOnly.Load() == nil }

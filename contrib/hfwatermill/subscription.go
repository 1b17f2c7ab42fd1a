package hfwatermill

import (
	"context"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// subscription turns the calls of a Holdfast handler into messages on a channel.
type subscription struct {
	unmarshal func(*holdfast.Message) (*message.Message, error)
	stopping  <-chan struct{}
	messages  chan *message.Message
	sending   sync.RWMutex // a handler that was left behind must not send on the closed channel
}

func (s *subscription) handle(ctx context.Context, m *holdfast.Message) error {
	msg, err := s.unmarshal(m)
	if err != nil {
		return holdfast.Malformed(err)
	}
	call := &handlerCall{message: m}
	call.setFailure(errNoMiddleware)
	ctx, cancel := context.WithCancel(context.WithValue(ctx, handlerCallKey{}, call))
	defer cancel()
	msg.SetContext(ctx)
	if err := s.send(ctx, msg); err != nil {
		return err
	}
	// After a timeout the router's handler still runs, so the next message of its key must go on waiting.
	for _, limit := range []<-chan struct{}{ctx.Done(), s.stopping} {
		select {
		case <-msg.Acked():
			return nil
		case <-msg.Nacked():
			return *call.failure.Load()
		case <-limit:
		}
	}
	return ctx.Err()
}

func (s *subscription) send(ctx context.Context, msg *message.Message) error {
	s.sending.RLock()
	defer s.sending.RUnlock()
	select {
	case <-s.stopping:
		return handlercall.ErrNotStarted
	default:
	}
	select {
	case s.messages <- msg:
		return nil
	case <-s.stopping:
		return handlercall.ErrNotStarted
	case <-ctx.Done():
		return fmt.Errorf("nobody reads the subscription's channel: %w", ctx.Err())
	}
}

// close must follow the end of stopping.
func (s *subscription) close() {
	s.sending.Lock()
	defer s.sending.Unlock()
	close(s.messages)
}

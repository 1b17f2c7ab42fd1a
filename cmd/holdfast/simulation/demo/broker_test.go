package demo

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

const queue = "orders"

// memBackend is a [Backend] in memory.
type memBackend struct {
	*membroker.Broker

	mu   sync.Mutex
	sent map[string]bool
}

func newMemBackend(t *testing.T) *memBackend {
	s := &memBackend{Broker: membroker.New(membroker.WithoutFreeRelease), sent: map[string]bool{}}
	s.DeclareQueue(queue)
	s.DeclareQueue(parkedQueue(s))
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *memBackend) Queue() string { return queue }

func (s *memBackend) Send(ctx context.Context, id string, body []byte) error {
	s.mu.Lock()
	known := s.sent[id]
	s.sent[id] = true
	s.mu.Unlock()
	if known {
		return nil
	}
	return s.Publish(ctx, broker.Target{Queue: queue}, &broker.Message{ID: id, Body: body})
}

func (s *memBackend) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := s.Broker.Depth(ctx, queue)
	depth.Messages = len(s.Messages(queue))
	return depth, err
}

func (s *memBackend) Underway(context.Context) (int, error) {
	n := 0
	for _, q := range s.Queues() {
		if !strings.HasSuffix(q, ".parked") {
			n += len(s.Messages(q))
		}
	}
	return n, nil
}

package demo

import (
	"context"
	"testing"

	natsjs "github.com/nats-io/nats.go/jetstream"
)

// laggingJetStream is a server whose consumers have not counted the new messages yet.
type laggingJetStream struct{ natsjs.JetStream }

func (l laggingJetStream) Consumer(ctx context.Context, stream, name string) (natsjs.Consumer, error) {
	c, err := l.JetStream.Consumer(ctx, stream, name)
	if err == nil {
		c.CachedInfo().NumPending = 0
	}
	return c, err
}

func TestAnOrderIsUnderwayBeforeTheServerCountsIt(t *testing.T) {
	t.Parallel()
	s, err := OpenEmbedded(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.js = laggingJetStream{s.js}
	if err := s.Send(t.Context(), idOf(1), bodyOf(1)); err != nil {
		t.Fatal(err)
	}
	if n, err := s.Underway(t.Context()); n != 1 || err != nil {
		t.Errorf("%d are under way, not 1: %v", n, err)
	}
}

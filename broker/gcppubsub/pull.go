package gcppubsub

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/lease"
)

const (
	// pullWait is how long a pull waits for a message. A pause can take that long, and a returned copy can wait that long
	// behind an idle source.
	pullWait = time.Second

	// backPollInterval is how often the session pulls returned copies.
	backPollInterval = 500 * time.Millisecond

	// maxPullBatch is the most that the service gives in one answer.
	maxPullBatch = 1000
)

// Fetch implements [lease.Transport]: one request to each of the two subscriptions at most, or a stream.
func (t *transport) Fetch(n int) error {
	t.startPollers.Do(func() {
		for _, r := range t.pollers {
			t.session.Go(r.run)
		}
	})
	if t.broker.conf.Mode == ModeStreaming && t.session.Prefetch() > 1 { // with a prefetch of one the consumer wants one message and no other
		return t.stream()
	}
	if time.Since(t.lastBackPoll) >= backPollInterval {
		t.lastBackPoll = time.Now()
		back, err := t.pull(feedBack, n, 0)
		if err != nil {
			return err
		}
		if back > 0 {
			t.lastBackPoll = time.Time{} // there may be more
		}
		if n -= back; n <= 0 {
			return nil
		}
	}
	_, err := t.pull(feedSource, n, pullWait)
	return err
}

// pull makes one request.
func (t *transport) pull(from feed, n int, wait time.Duration) (came int, err error) {
	began := time.Now()
	list, err := t.sendPull(from, min(n, maxPullBatch), wait)
	list, foreign := t.releaseForeign(t.subscriptions[from], list)
	t.enqueue(from, list, began, false)
	if foreign != nil { // every pull would get the same messages, and never the copies behind them
		t.session.End(foreign)
		return 0, foreign
	}
	return len(list), err
}

func (t *transport) sendPull(from feed, n int, wait time.Duration) ([]*pubsubpb.ReceivedMessage, error) {
	// Finish even if the session ends: an interrupted pull may have taken messages that nobody could give back.
	ctx, cancel := t.conn.withTimeout(context.Background())
	defer cancel()
	list, err := t.conn.pullWithin(ctx, t.subscriptions[from], n, wait)
	return list, t.classifyPull(from, err)
}

// pullWithin gives up after wait, unless the answer has begun to come. 0 means not to wait.
func (c *conn) pullWithin(ctx context.Context, subscription string, n int, wait time.Duration) ([]*pubsubpb.ReceivedMessage, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if wait > 0 {
		var begun atomic.Bool
		ctx = context.WithValue(ctx, responseDetector{}, &begun)
		defer time.AfterFunc(wait, func() {
			if !begun.Load() {
				cancel()
			}
		}).Stop()
	}
	list, err := c.pull(ctx, subscription, n, wait == 0)
	if wait > 0 && statusCode(err) == codes.Canceled {
		return list, nil // nothing came
	}
	return list, err
}

// responseDetector is a stats handler that notices when a response starts to arrive. It is also the context key for
// that flag. Large messages may take longer than a pull waits, and cancelling would redeliver them over and over.
type responseDetector struct{}

func (responseDetector) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if begun, asked := ctx.Value(responseDetector{}).(*atomic.Bool); asked {
		if _, header := s.(*stats.InHeader); header {
			begun.Store(true)
		}
	}
}

func (responseDetector) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (responseDetector) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return ctx
}
func (responseDetector) HandleConn(context.Context, stats.ConnStats) {}

// classifyPull classifies the error of a pull. A missing subscription detaches the session; a temporary failure is retried.
func (t *transport) classifyPull(from feed, err error) error {
	err = classify("pull from "+t.subscriptions[from], "pubsub.subscriptions.consume", err)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case errors.Is(err, broker.ErrUnreachable):
		return fmt.Errorf("%w: %w", lease.ErrTemporary, err)
	}
	return err
}

// enqueue passes received messages to the session. Their leases began after began.
func (t *transport) enqueue(from feed, list []*pubsubpb.ReceivedMessage, began time.Time, streamed bool) {
	all := make([]*delivery, len(list))
	for i, r := range list {
		all[i] = t.newDelivery(r, from, began)
		all[i].Raw.streamed = streamed
	}
	t.session.Enqueue(all...)
}

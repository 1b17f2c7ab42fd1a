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
	// pullFor is how long a pull waits for a message. A pause can take that long, and a returned copy can wait that long
	// behind an idle source.
	pullFor = time.Second

	// backEvery is how often the session pulls returned copies.
	backEvery = 500 * time.Millisecond

	// perPull is the most that the service gives in one answer.
	perPull = 1000
)

// Fetch implements [lease.Lender]: one request to each of the two subscriptions at most, or a stream.
func (l *lender) Fetch(n int) error {
	l.returning.Do(func() {
		for _, r := range l.returners {
			l.loans.Go(r.run)
		}
	})
	if l.broker.conf.Mode == ModeStreaming && l.loans.Prefetch() > 1 { // with a prefetch of one the consumer wants one message and no other
		return l.stream()
	}
	if time.Since(l.looked) >= backEvery {
		l.looked = time.Now()
		back, err := l.pull(flowBack, n, 0)
		if err != nil {
			return err
		}
		if back > 0 {
			l.looked = time.Time{} // there may be more
		}
		if n -= back; n <= 0 {
			return nil
		}
	}
	_, err := l.pull(flowSource, n, pullFor)
	return err
}

// pull makes one request.
func (l *lender) pull(from flow, n int, wait time.Duration) (came int, err error) {
	began := time.Now()
	list, err := l.ask(from, min(n, perPull), wait)
	list, foreign := l.leaveForeign(l.subscriptions[from], list)
	l.arrived(from, list, began, false)
	if foreign != nil { // every pull would get the same messages, and never the copies behind them
		l.loans.End(foreign)
		return 0, foreign
	}
	return len(list), err
}

func (l *lender) ask(from flow, n int, wait time.Duration) ([]*pubsubpb.ReceivedMessage, error) {
	// Finish even if the session ends: an interrupted pull may have taken messages that nobody could give back.
	ctx, cancel := l.conn.bounded(context.Background())
	defer cancel()
	list, err := l.conn.pullWithin(ctx, l.subscriptions[from], n, wait)
	return list, l.judge(from, err)
}

// pullWithin gives up after wait, unless the answer has begun to come. 0 means not to wait.
func (c *conn) pullWithin(ctx context.Context, subscription string, n int, wait time.Duration) ([]*pubsubpb.ReceivedMessage, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if wait > 0 {
		var begun atomic.Bool
		ctx = context.WithValue(ctx, answer{}, &begun)
		defer time.AfterFunc(wait, func() {
			if !begun.Load() {
				cancel()
			}
		}).Stop()
	}
	list, err := c.pull(ctx, subscription, n, wait == 0)
	if wait > 0 && code(err) == codes.Canceled {
		return list, nil // nothing came
	}
	return list, err
}

// answer is a stats handler that notices when a response starts to arrive. It is also the context key for that flag. Large
// messages may take longer than a pull waits, and cancelling would redeliver them over and over.
type answer struct{}

func (answer) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if begun, asked := ctx.Value(answer{}).(*atomic.Bool); asked {
		if _, header := s.(*stats.InHeader); header {
			begun.Store(true)
		}
	}
}

func (answer) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (answer) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (answer) HandleConn(context.Context, stats.ConnStats)                       {}

// judge gives the error of a request for messages its class: a subscription that is gone was deleted under the session,
// and what failed for a moment is asked for again.
func (l *lender) judge(from flow, err error) error {
	err = classify("pull from "+l.subscriptions[from], "pubsub.subscriptions.consume", err)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case errors.Is(err, broker.ErrUnreachable):
		return fmt.Errorf("%w: %w", lease.ErrBusy, err)
	}
	return err
}

// arrived makes loans of what came. Their leases began after began.
func (l *lender) arrived(from flow, list []*pubsubpb.ReceivedMessage, began time.Time, streamed bool) {
	all := make([]*loan, len(list))
	for i, r := range list {
		all[i] = l.newLoan(r, from, began)
		all[i].Raw.streamed = streamed
	}
	l.loans.Arrive(all...)
}

package gcppubsub

import (
	"context"
	"errors"
	"io"
	"net/url"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/metadata"

	"github.com/holdfast-mq/holdfast/internal/lease"
)

// streamCloseTimeout is how long the service may take to end a stream. A message that was sent but not read comes again
// after its lease.
const streamCloseTimeout = 5 * time.Second

type pullStream = pubsubpb.Subscriber_StreamingPullClient

// stream lets the broker send messages of the source until the flow is paused, with as many outstanding as the prefetch
// allows. Returned copies are pulled alongside it.
//
// The broker counts a delivery as outstanding until it is settled, even one that is delayed for minutes. When such
// deliveries hold half of the prefetch, the stream is closed cleanly, and the next one does not count them.
func (t *transport) stream() error {
	t.delayedOnStream.Store(0)
	prefetch := t.session.Prefetch()
	if prefetch == 0 {
		return nil // paused meanwhile
	}
	ctx, cancel := context.WithCancel(t.sessionCtx)
	in, err := t.openStream(ctx, prefetch)
	if err != nil {
		cancel()
		return t.streamEnded(err)
	}
	read := make(chan struct{}) // closed when the stream has ended
	beside := make(chan struct{})
	asked := false // whether we asked it to end
	go func() {
		defer close(beside)
		asked = t.pollBackDuringStream(ctx, read, prefetch)
		_ = in.CloseSend() // the broker ends the stream after what it has sent
		select {
		case <-read:
		case <-time.After(streamCloseTimeout):
		}
		cancel()
	}()
	err = t.readStream(in)
	close(read)
	<-beside
	if asked {
		return nil
	}
	return t.streamEnded(err)
}

func (t *transport) openStream(ctx context.Context, prefetch int) (pullStream, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, "x-goog-request-params", "subscription="+url.QueryEscape(t.source.path))
	in, err := t.conn.subs.StreamingPull(ctx, noRetry)
	if err != nil {
		return nil, err
	}
	return in, in.Send(&pubsubpb.StreamingPullRequest{
		Subscription: t.source.path, StreamAckDeadlineSeconds: t.leaseSeconds(), MaxOutstandingMessages: int64(prefetch),
		ClientId: t.sub.Name,
	})
}

// readStream enqueues messages until the stream ends.
func (t *transport) readStream(in pullStream) error {
	for {
		answer, err := in.Recv()
		if err != nil {
			return err
		}
		t.enqueue(feedSource, answer.GetReceivedMessages(), t.session.PushedLeaseStart(time.Now()), true)
	}
}

// pollBackDuringStream pulls returned copies until the stream should end (true) or has ended (false).
func (t *transport) pollBackDuringStream(ctx context.Context, read <-chan struct{}, prefetch int) (toEnd bool) {
	paused := make(chan struct{})
	go func() {
		t.session.AwaitPause(ctx)
		close(paused)
	}()
	tick := time.NewTicker(backPollInterval)
	defer tick.Stop()
	for int(t.delayedOnStream.Load()) < (prefetch+1)/2 {
		select {
		case <-paused:
			return true
		case <-read:
			return false
		case <-tick.C:
			// One beyond the prefetch: with a backlog, the stream fills each prefetch slot as soon as it is free.
			for came := 1; came > 0 && t.session.Prefetch() > 0 && t.session.FreeSlots() >= 0; {
				came, _ = t.pull(feedBack, 1, 0) // a failure is seen by the next pull
			}
		}
	}
	return true
}

// streamEnded handles an end of the stream that we did not request. The service ends every stream now and then. A new one is
// opened after a pause, which gives a lost connection time to show. Only a more specific error ends the session.
func (t *transport) streamEnded(err error) error {
	if !errors.Is(err, io.EOF) && t.sessionCtx.Err() == nil {
		if err = t.classifyPull(feedSource, err); !errors.Is(err, lease.ErrTemporary) {
			return err
		}
	}
	select {
	case <-t.session.Done():
	case <-time.After(lossDetectionTime):
	}
	return nil
}

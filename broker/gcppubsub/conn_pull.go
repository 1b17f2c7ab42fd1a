package gcppubsub

// Pub/Sub leases the messages of a pull as soon as it answers: it hides them from other pulls until their ack deadline.
// If the pull is cancelled then, the driver never gets their ack ids, and cannot release them earlier. So, short of the
// call's timeout, a pull is cancelled only while no answer is arriving.

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	// maxPullBatch is the most that the service gives in one answer.
	maxPullBatch = 1000

	// longPullWait, 20 s, is how long a consumer's pull waits. Even with a backlog, Pub/Sub may take seconds to answer.
	longPullWait = sift.LongPoll

	// minPullInterval is the least time between two pulls that bring nothing. A waiting pull is also checked this
	// often.
	minPullInterval = 100 * time.Millisecond

	// answerTransit is the longest that an answer is assumed to take from Pub/Sub to the driver.
	answerTransit = time.Second
)

// pull asks for up to n messages, and returns the earliest time at which their leases can have begun. It gives up after
// wait, or soon after ctx ends, unless the answer has begun to arrive. A wait of 0 asks the service not to wait, and
// then an empty answer does not prove that the subscription is empty.
func (c *conn) pull(ctx context.Context, subscription string, n int, wait time.Duration) ([]*pubsubpb.ReceivedMessage, time.Time, error) {
	if wait > 0 && c.isEmulator(ctx, subscription) {
		// On an emulator, a cancelled pull goes on taking messages. So repeat pulls that do not wait.
		return c.poll(ctx, subscription, n, wait)
	}
	// The end of ctx must not cancel the call directly. p.watch decides when that is safe.
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait+c.callTimeout)
	defer cancel()
	p := &pendingPull{began: time.Now()}
	go p.watch(ctx, callCtx, wait, cancel)
	request := &pubsubpb.PullRequest{Subscription: subscription, MaxMessages: int32(min(n, maxPullBatch))}
	// Google has deprecated this field. A drain, which moves failed messages to a database, uses it to fill a batch.
	request.ReturnImmediately = wait == 0 //nolint:staticcheck // only for an emulator, and to top up a drain's batch
	answer, err := c.subs.Pull(context.WithValue(callCtx, responseDetector{}, p), request, noRetry)
	if statusCode(err) == codes.Canceled && callCtx.Err() != nil {
		err = nil // p.watch has given up, so the result is simply empty
	}
	// The leases began when the answer was sent. It had not arrived after silentFor, so it was sent no more than
	// answerTransit before that, and not before the pull began.
	sentAfter := max(0, time.Duration(p.silentFor.Load())-answerTransit)
	leasedAt := p.began.Add(sentAfter)
	return answer.GetReceivedMessages(), leasedAt, classify("pull from "+subscription, "pubsub.subscriptions.consume", err)
}

// pendingPull is a pull that waits for its answer.
type pendingPull struct {
	began     time.Time
	answering atomic.Bool  // set by [responseDetector]
	silentFor atomic.Int64 // a time.Duration: how long after began there was certainly no answer yet
}

// watch calls giveUp once the pull has waited long enough, or its caller's ctx has ended. It stops when the answer
// begins, or callCtx ends. Meanwhile it updates silentFor.
func (p *pendingPull) watch(ctx, callCtx context.Context, wait time.Duration, giveUp func()) {
	tick := time.NewTicker(minPullInterval)
	defer tick.Stop()
	for age := time.Duration(0); ; {
		select {
		case <-tick.C:
		case <-callCtx.Done():
			return
		}
		if p.answering.Load() {
			return
		}
		// age is from the previous tick, on purpose. Only that silence is certain: if the process has stalled since, an
		// answer may be waiting in the socket.
		p.silentFor.Store(int64(age))
		waitedEnough := wait > 0 && age >= wait
		abandoned := ctx.Err() != nil && age >= answerTransit // a younger pull may have an answer on its way
		if waitedEnough || abandoned {
			giveUp()
			return
		}
		age = time.Since(p.began)
	}
}

// responseDetector is a gRPC stats handler that notices when a response starts to arrive. Large messages may take
// longer to arrive than a pull waits, and cancelling would have them redelivered over and over.
//
// Its zero value is also the context key under which a pull passes its pendingPull.
type responseDetector struct{}

func (responseDetector) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if p, forPull := ctx.Value(responseDetector{}).(*pendingPull); forPull {
		if _, headerArrived := s.(*stats.InHeader); headerArrived {
			p.answering.Store(true)
		}
	}
}

func (responseDetector) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (responseDetector) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return ctx
}
func (responseDetector) HandleConn(context.Context, stats.ConnStats) {}

type leasedMessage = sift.Received[*pubsubpb.ReceivedMessage]

// leaseQueue implements [sift.LeaseQueue] for the subscription with the full name path. These are the calls with which
// an operator's command, for example, pulls messages, keeps them hidden and removes them. The ids are ack ids.
type leaseQueue struct {
	conn *conn
	path string
}

func (q leaseQueue) Receive(ctx context.Context, most int, wait time.Duration) (list []leasedMessage, err error) {
	got, leasedAt, err := q.conn.pull(ctx, q.path, most, wait)
	for _, r := range got {
		m := r.GetMessage()
		leased := leasedMessage{
			Message: r, ID: m.GetMessageId(), Receipt: r.GetAckId(), Size: len(m.GetData()), Sent: m.GetPublishTime().AsTime(), LeasedAt: leasedAt,
		}
		if m.GetAttributes()[attrParkedAt] != "" && isParkedName(q.path) {
			leased.FirstSent = firstPublished(m)
		}
		list = append(list, leased)
	}
	return list, err
}

func (q leaseQueue) Extend(ctx context.Context, ids []string, d time.Duration) []error {
	return q.results("change an ack deadline", ids, q.conn.modifyAckDeadline(ctx, q.path, ids, int32(d/time.Second)))
}

// Delete acknowledges the messages. A cancelled context does not interrupt that: it has a timeout of its own.
func (q leaseQueue) Delete(_ context.Context, ids []string) []error {
	return q.results("acknowledge", ids, q.conn.acknowledge(q.path, ids))
}

// results turns the failures by ack id into an error for each of ids. Its class matters: the caller tries again after
// [broker.ErrUnreachable], which classify would also choose for a connection that has ended for good.
func (q leaseQueue) results(what string, ids []string, failed map[string]error) []error {
	errs := make([]error, len(ids))
	for i, id := range ids {
		switch err := failed[id]; {
		case err == nil:
		case isPermanent(err): // the ack id is no longer valid
			errs[i] = fmt.Errorf("gcppubsub: %s in %s: %w: %w", what, q.path, broker.ErrRefused, err)
		case !q.conn.alive(): // no retry can succeed, and the request may or may not have arrived
			errs[i] = fmt.Errorf("gcppubsub: %s in %s: %w: %w", what, q.path, broker.ErrUnknown, err)
		default:
			errs[i] = classify(what+" in "+q.path, "pubsub.subscriptions.consume", err)
		}
	}
	return errs
}

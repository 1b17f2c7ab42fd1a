package gcppubsub

// A consumer that cannot process a message yet publishes a copy to its -hold or -retry subscription. A [hold.Poller]
// pulls these copies, hides those that are not due by extending their ack deadlines, and publishes the others to the
// -back subscription, which the consumer reads too. This file makes the poller's calls.
//
// An operator's command cannot see hidden copies. So before it scans such a subscription, it publishes a "recall"
// there: a message that makes the pollers release them.
//
// Releasing the copies after each poll instead would make the traffic quadratic, and Seek could bring back acknowledged
// messages.

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/hold"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

const (
	// attrRecall marks the message with which a scan asks the consumers for the held messages that they have hidden.
	attrRecall = ownPrefix + "recall"

	// attrRetry marks a retry that waits in the hold queue, because its source has no -retry subscription.
	attrRetry = ownPrefix + "retry"
)

type heldMessage = hold.Message[*pubsubpb.PubsubMessage]

// holdQueue implements [hold.Queue] for a -hold or -retry subscription.
type holdQueue struct {
	transport  *transport
	leases     leaseQueue    // makes the calls on the subscription
	kind       string        // kindHold or kindRetry
	pullWait   time.Duration // how long a pull waits for a message
	lastRecall string        // the message id of the last recall that this poller has received
}

func newHoldPoller(t *transport, at ownQueue, kind string) *hold.Poller[*pubsubpb.PubsubMessage] {
	q := &holdQueue{transport: t, leases: leaseQueue{t.conn, at.subscription()}, kind: kind, pullWait: longPullWait}
	// Idle is the pause between pulls. A copy that is due within Linger waits in memory instead of being hidden.
	c := hold.Config{Name: at.id, Warn: t.warn, Idle: minPullInterval, MaxHide: maxDelay, Linger: time.Second, Recalls: true}
	if t.unlabelled[at.subscription()] != "" {
		// A subscription without the driver's label may be another client's, whose messages are "foreign". No scan
		// sends it a recall, so hide nothing. And keep out of that client's way: pull for 2 s (countWait), and then
		// pause for 10 s (ownAckDeadline).
		q.pullWait = countWait
		c.Idle = ownAckDeadline
		c.ForeignIdle = ownAckDeadline
		c.MaxHide = 0
	}
	return hold.NewPoller(q, c)
}

// Receive pulls waiting copies and recalls, and says until when they are leased.
func (q *holdQueue) Receive(ctx context.Context) (list []heldMessage, until time.Time, err error) {
	t := q.transport
	got, leasedAt, err := t.conn.pull(ctx, q.leases.path, maxPullBatch, q.pullWait)
	for _, r := range got {
		m := r.GetMessage()
		t.clock.observe(m) // corrects our estimate of Pub/Sub's time by m's publish time
		if isRecall(m) {
			age := t.clock.now().Sub(m.GetPublishTime().AsTime())
			if m.GetMessageId() == q.lastRecall || age > time.Minute {
				// A poller releases a recall, so that the other pollers get it too, and the scan that sent it removes
				// it. This one has come a second time, or is old, so the scan has failed to. It must not pause the
				// pollers for ever.
				q.Delete([]string{r.GetAckId()})
				continue
			}
			q.lastRecall = m.GetMessageId()
		}
		list = append(list, heldMessage{
			Raw: m, Receipt: r.GetAckId(), Left: dueAt(m).Sub(t.clock.now()),
			Recall: isRecall(m), Foreign: t.unlabelled[q.leases.path] != "" && !writtenByUs(r),
		})
	}
	return list, leasedAt.Add(lease.SafeDuration(ownAckDeadline)), err // the ack deadline, less a margin
}

// dueAt is when a copy should go back, by Pub/Sub's clock: attrWait after its publication. Early versions of Holdfast
// wrote a time instead, which legacyDueAt reads. A message with neither is due at once.
func dueAt(m *pubsubpb.PubsubMessage) time.Time {
	ms, err := strconv.ParseInt(m.GetAttributes()[attrWait], 10, 64)
	if err != nil {
		return legacyDueAt(m)
	}
	return m.GetPublishTime().AsTime().Add(time.Duration(ms) * time.Millisecond)
}

// Hide sets ack deadlines, by ack id. It ignores failures, after which a lease ends by itself.
func (q *holdQueue) Hide(leases map[string]time.Duration) {
	byLength := map[time.Duration][]string{} // one call sets one deadline, for many ids
	for id, d := range leases {
		byLength[d] = append(byLength[d], id)
	}
	var all sync.WaitGroup
	for d, ids := range byLength {
		all.Go(func() { q.leases.Extend(context.Background(), ids, d) })
	}
	all.Wait()
}

func (q *holdQueue) Delete(ids []string) []error { return q.leases.Delete(context.Background(), ids) }

// Return copies the due messages to the -back subscription, and returns the ack ids of those whose copies are kept. It
// finishes even if the session ends, or the next session would copy the same messages again.
func (q *holdQueue) Return(due []heldMessage, _ time.Time) (copied []string, err error) {
	t := q.transport
	copies := make([]*pubsubpb.PubsubMessage, len(due))
	for i, m := range due {
		// In our topics, the attributes of Google's clients have escaped names, which copyHeaders would drop along with
		// the driver's own. So restore them. The publish escapes them again.
		renamePrefix(m.Raw.GetAttributes(), escapedClientPrefix, clientPrefix)
		copies[i] = copyOf(m.Raw, copyHeaders(m.Raw.GetAttributes(), allHeaders))
	}
	// store publishes the copies, and then checks that the subscription is there to keep them.
	for i, failed := range t.verifiers[backSuffix].store(context.Background(), copies) {
		err = cmp.Or(err, failed)
		if failed != nil {
			continue
		}
		copied = append(copied, due[i].Receipt)
		attrs := due[i].Raw.GetAttributes()
		// Tell the consumer of the end of a hold, but not of an ordinary retry.
		if c, _ := readCapture(attrs, t.source.queue); c != nil && q.kind == kindHold && attrs[attrRetry] == "" {
			t.session.Notify(broker.NoticeReturned, c.ID)
		}
	}
	return copied, err
}

func isRecall(m *pubsubpb.PubsubMessage) bool { return m.GetAttributes()[attrRecall] != "" }

// recall makes the consumers release the messages that they have hidden, and gives them a moment for that. Each passes
// the recall on, and the scan removes it. token is how the scan recognises its own.
func (c *conn) recall(ctx context.Context, topic, token string) error {
	err := c.publish(ctx, topic, &pubsubpb.PubsubMessage{Attributes: map[string]string{attrRecall: token}})
	if err == nil {
		wait.Sleep(ctx, hold.RecallPause/2) // the pollers then pause, and the rest of that pause is for the scan
	}
	return err
}

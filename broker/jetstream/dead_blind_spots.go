package jetstream

// Holdfast can list the failures of a service that uses another NATS client only as far as the server records them. A
// blind spot is a reason why such a list may be incomplete. A bucket is a key-value or object store, which is a stream
// underneath.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// longAckWait is the ack wait above which unacknowledged messages are reported: a failed one waits so long for its
// redelivery that a person may look for it.
const longAckWait = time.Minute

// BlindSpots returns the reasons why [Broker.FailureQueues] may miss failures of queue, or of any queue if that is
// empty. It maps each reason, a text for people, to the queues or streams that it concerns. With an error, it returns
// what it has found.
func (b *Broker) BlindSpots(ctx context.Context, queue string) (map[string][]string, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	finder := &failureFinder{accountIndex: b.newAccountIndex(c), wanted: queue}
	// These are the consumers that an application may have failed in. The call also fills finder.streams and
	// finder.buckets.
	consumers, err := finder.serviceConsumers(ctx, queue)
	found := map[string][]string{}
	for _, info := range consumers {
		reasons := finder.blindSpotsOf(ctx, info)
		if len(reasons) == 0 {
			continue
		}
		client, _, failed := b.recordedClient(ctx, c, info) // who reads the consumer, as far as the server's state shows
		err = errors.Join(err, failed)
		if client == clientHoldfast { // it keeps its failed messages in a queue of its own, which is listed
			continue
		}
		for _, why := range reasons {
			found[why] = append(found[why], sourceOf(info).String())
		}
	}
	err = errors.Join(err, finder.addUnreadCopies(ctx, b, consumers, found))
	if queue == "" { // for a named queue, FailureQueues reports buckets itself; see addBuckets
		unread, failed := finder.consumersOfBuckets(ctx, b)
		err = errors.Join(err, failed)
		if len(unread) > 0 {
			found[bucketsAreNotRead] = unread
		}
	}
	// Dead letters may also be under some subjects of an ordinary stream, and the search for those is limited. A stream
	// that is named like a dead-letter queue needs no such search.
	for _, info := range finder.streams {
		if name := info.Config.Name; hasTooManySubjects(info) && finder.wants(name) && !queuename.ForFailures(name) {
			found[tooManySubjects] = append(found[tooManySubjects], name)
		}
	}
	return found, err
}

const bucketsAreNotRead = "the consumer is on a bucket, where Holdfast does not read the messages that another client has given up"

// consumersOfBuckets returns the consumers of key-value and object buckets in which messages may have failed: those
// that f searches for, and that another client has read.
func (f *failureFinder) consumersOfBuckets(ctx context.Context, b *Broker) (queues []string, err error) {
	consumers, err := f.serviceConsumersIn(ctx, f.buckets, f.wanted)
	for _, info := range consumers {
		queue := sourceOf(info).String()
		if !f.wants(queue) || !mayHaveFailedMessages(info) {
			continue
		}
		client, _, failed := b.recordedClient(ctx, f.conn, info)
		err = errors.Join(err, failed)
		if client != clientHoldfast {
			queues = append(queues, queue)
		}
	}
	return queues, err
}

// mayHaveFailedMessages reports whether the consumer has ever delivered a message, to a client that acknowledges them.
func mayHaveFailedMessages(info *jetstream.ConsumerInfo) bool {
	return info.Delivered.Consumer > 0 && acknowledgesItself(info)
}

// addBuckets adds to the result of [Broker.FailureQueues] a placeholder queue for each result of consumersOfBuckets.
// Opening that queue reports that it is incomplete, so that a replay or a discard does not report a success.
func (f *failureFinder) addBuckets(ctx context.Context, b *Broker) error {
	queues, err := f.consumersOfBuckets(ctx, b)
	for _, queue := range queues {
		f.found = append(f.found, broker.FailureQueue{Queue: queue + exhaustedSuffix, Sources: []string{queue}})
	}
	return err
}

// addUnreadCopies adds to found the consumers that no longer use Holdfast, and have left behind retries that only
// Holdfast can read.
func (f *failureFinder) addUnreadCopies(ctx context.Context, b *Broker, consumers []*jetstream.ConsumerInfo, found map[string][]string) error {
	copies := b.newUnreadCopyFinder(ctx, f.conn)
	if copies.err != nil {
		return nil // FailureQueues reports that it cannot read the stream of the retries
	}
	for _, info := range consumers {
		queue := sourceOf(info).String()
		if !f.wants(queue) {
			continue
		}
		why, err := copies.describe(ctx, info)
		if err != nil {
			return err
		}
		if why != "" {
			found[why] = []string{queue} // the text has commands for this very queue, so no other shares it
		}
	}
	return nil
}

// blindSpotsOf returns the reasons for one consumer, if f searches for it.
func (f *failureFinder) blindSpotsOf(ctx context.Context, info *jetstream.ConsumerInfo) (reasons []string) {
	s := sourceOf(info)
	if !f.wants(s.String()) || !mayHaveFailedMessages(info) {
		return nil
	}
	// When a client gives a message up (terminates it), the server publishes an advisory, which is lost unless a stream
	// keeps it. The lookup cannot fail, since the streams are cached.
	if keeper, _ := f.streamFor(ctx, s.advisorySubject(terminatedPrefix)); keeper == "" {
		reasons = append(reasons, "messages that the service terminates are not recorded. To see future ones, let a stream keep "+textfmt.ShellWord(terminatedPrefix+">"))
	}
	if info.NumAckPending > 0 && info.Config.AckWait > longAckWait {
		reasons = append(reasons, fmt.Sprintf("the service has %s. JetStream delivers each again after %v, and Holdfast cannot send it sooner",
			textfmt.Count(info.NumAckPending, "unacknowledged message"), info.Config.AckWait))
	}
	return reasons
}

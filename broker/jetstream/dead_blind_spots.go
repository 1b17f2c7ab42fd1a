package jetstream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// longAckWait is an ack wait after which a person may miss a message.
const longAckWait = time.Minute

// BlindSpots returns the reasons why [Broker.FailureQueues] may not lead to every failure of queue, or of all queues if that is
// empty. Each reason is a text for people, and has the queues or streams to which it applies. It may return some with an error.
func (b *Broker) BlindSpots(ctx context.Context, queue string) (map[string][]string, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	f := &failureFinder{accountIndex: b.newAccountIndex(c), wanted: queue}
	consumers, err := f.durableConsumers(ctx, streamOf(queue))
	found := map[string][]string{}
	for _, info := range consumers {
		reasons := f.blindSpotsOf(ctx, info)
		if len(reasons) == 0 {
			continue
		}
		client, _, failed := b.recordedClient(ctx, c, info)
		err = errors.Join(err, failed)
		if client == clientHoldfast { // it parks what fails
			continue
		}
		for _, why := range reasons {
			found[why] = append(found[why], sourceOf(info).String())
		}
	}
	err = errors.Join(err, f.addUnreadCopies(ctx, b, consumers, found))
	for _, info := range f.streams {
		if name := info.Config.Name; hasTooManySubjects(info) && f.wants(name) && !queuename.ForFailures(name) {
			found[tooManySubjects] = append(found[tooManySubjects], name)
		}
	}
	return found, err
}

func (f *failureFinder) addUnreadCopies(ctx context.Context, b *Broker, consumers []*jetstream.ConsumerInfo, found map[string][]string) error {
	copies := b.newUnreadCopyFinder(ctx, f.conn)
	if copies.err != nil {
		return nil // FailureQueues reports that it cannot read this stream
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
			found[why] = []string{queue}
		}
	}
	return nil
}

func (f *failureFinder) blindSpotsOf(ctx context.Context, info *jetstream.ConsumerInfo) (reasons []string) {
	s := sourceOf(info)
	if !f.wants(s.String()) || info.Delivered.Consumer == 0 || info.Config.AckPolicy == jetstream.AckNonePolicy {
		return nil
	}
	if kept, _ := f.streamFor(ctx, s.advisorySubject(terminatedPrefix)); kept == "" { // the streams are listed already
		reasons = append(reasons, "messages that the service terminates are not recorded. To see future ones, let a stream keep "+textfmt.ShellWord(terminatedPrefix+">"))
	}
	if info.NumAckPending > 0 && info.Config.AckWait > longAckWait {
		reasons = append(reasons, fmt.Sprintf("the service has %s. JetStream delivers each again after %v, and Holdfast cannot send it sooner",
			textfmt.Count(info.NumAckPending, "unacknowledged message"), info.Config.AckWait))
	}
	return reasons
}

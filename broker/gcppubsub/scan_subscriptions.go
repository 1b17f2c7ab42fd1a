package gcppubsub

import (
	"context"
	"errors"
	"fmt"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// The side effects of browsing, as shown to operators.
const (
	browseCostSource   = "browsing pulls the messages and releases them: each scan is a delivery that Pub/Sub counts, and an attempt where it counts those"
	browseCostOwnQueue = "browsing leases the messages for a moment, so that nobody else sees them meanwhile; Pub/Sub promises no order"
)

// scannedSubscription is a subscription that a scan goes through.
type scannedSubscription struct {
	path string
	ours bool // delivery counts do not matter here
	back bool // a source's returned copies: our own route, but counted

	queue *pubsubpb.Subscription // the subscription that was asked for
}

func (at scannedSubscription) readFacts() readcost.Facts {
	f := readcost.Facts{Counting: readcost.AlwaysCounts, CountsAttempts: true, Effect: browseCostSource}
	if at.ours {
		f.Kind = readcost.OwnQueue
	}
	if policy := at.queue.GetDeadLetterPolicy(); policy != nil {
		f.Limit = optional.Counted(int64(policy.GetMaxDeliveryAttempts()))
		f.Cure = "remove its dead-letter policy, if it only has failed messages"
	} else if at.ours {
		f.Effect = browseCostOwnQueue
	}
	return f
}

// trusts reports whether p came by our own route. A dead-letter policy may lead to a queue of ours, and moves a message
// as its producer wrote it.
func (at scannedSubscription) trusts(p *pubsubpb.PubsubMessage) bool {
	return at.back || at.ours && p.GetAttributes()[deadLetterFrom] == ""
}

// scannedSubscriptions lists the subscriptions that hold a queue's messages: its own and, for a source, the -back subscription,
// which comes first.
func (b *Broker) scannedSubscriptions(ctx context.Context, c *conn, queue string) (src source, list []scannedSubscription, err error) {
	src, sub, err := b.findSubscription(ctx, c, queue)
	if err != nil {
		return src, nil, err
	}
	kind, err := b.kindOf(ctx, c, sub)
	if err != nil {
		return src, nil, err
	}
	if kind != "" {
		return src, []scannedSubscription{{path: src.path, ours: true, queue: sub}}, nil
	}
	back := b.names.ownQueue(src, backSuffix).subscription()
	_, err = c.subscription(ctx, back)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return src, []scannedSubscription{{path: src.path, queue: sub}}, nil // nothing ever came back
	case err != nil:
		return src, nil, err
	}
	// Dead letters have a -back subscription, too, after an import or a give-back.
	return src, []scannedSubscription{{path: back, back: true, queue: sub}, {path: src.path, queue: sub}}, nil
}

// findSubscription finds the subscription of a queue.
func (b *Broker) findSubscription(ctx context.Context, c *conn, queue string) (source, *pubsubpb.Subscription, error) {
	missing := fmt.Errorf("gcppubsub: there is no subscription %.100q: %w", queue, broker.ErrMissing)
	src, err := b.names.source(queue)
	if err != nil {
		return src, nil, missing
	}
	sub, err := c.sourceSubscription(ctx, src)
	if errors.Is(err, broker.ErrMissing) {
		err = missing
	}
	return src, sub, err
}

// kindOf says which of our queues a subscription is, or nothing. A parked or hold queue that was made by hand has no
// label, and is known as a session knows it: by its name and its topic, beside its source.
func (b *Broker) kindOf(ctx context.Context, c *conn, sub *pubsubpb.Subscription) (string, error) {
	if kind := sub.GetLabels()[label]; kind != "" {
		return kind, nil
	}
	for kind, suffix := range map[string]string{kindParked: parkedSuffix, kindHold: holdSuffix} {
		src, named := b.names.sourceOf(sub.GetName(), suffix)
		if topic := sub.GetTopic(); !named || topic != b.names.ownQueue(src, suffix).topic() && topic != deletedTopic {
			continue
		}
		if _, err := c.subscription(ctx, src.path); !isAny(err, broker.ErrMissing, broker.ErrPermission) {
			return kind, err
		}
	}
	return "", nil
}

// Depth implements [broker.Sifter]. It does not count messages that consumers hold. It counts the driver's own queues
// by pulling up to 10,000 messages and giving them back. Without Config.Backlog, it counts dead-letter subscriptions
// the same way. It never pulls from a subscription that has a dead-letter policy.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	src, list, err := b.scannedSubscriptions(ctx, c, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	sum, err := b.describe(ctx, c, src, list[0])
	if err != nil {
		return broker.Depth{}, err
	}
	facts := list[0].readFacts()
	readcost.Supply(ctx, queue, readcost.Fixed(facts))
	ownAndLimited := list[0].ours && facts.Limit.Known()
	pulls := list[0].ours && !ownAndLimited || b.conf.Backlog == nil && c.isDeadLetterSubscription(ctx, list[0].queue)
	for _, at := range list {
		var d broker.Depth
		switch {
		case pulls:
			d.Messages, err = b.newStoredReader(c, queue, src).depth(ctx, at)
		case b.conf.Backlog != nil:
			d, err = b.conf.Backlog(ctx, at.path)
		default:
			err = unsupported("to count what waits in %s: Pub/Sub has no such call; give Config.Backlog, or look at num_undelivered_messages in Cloud Monitoring", src.path)
		}
		if err != nil && ownAndLimited {
			return sum, readcost.UncountedError{Err: err}
		}
		if err != nil {
			return broker.Depth{Detour: sum.Detour, Fanout: sum.Fanout}, err
		}
		sum.Messages += d.Messages
		sum.Consumers = max(sum.Consumers, d.Consumers)
		sum.Blind = d.Blind
	}
	return sum, nil
}

// DescribeQueue implements [broker.QueueDescriber].
func (b *Broker) DescribeQueue(ctx context.Context, queue string) (broker.Depth, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	src, list, err := b.scannedSubscriptions(ctx, c, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	readcost.Supply(ctx, queue, readcost.Fixed(list[0].readFacts()))
	return b.describe(ctx, c, src, list[0])
}

func (b *Broker) describe(ctx context.Context, c *conn, src source, at scannedSubscription) (broker.Depth, error) {
	if at.ours {
		return broker.Depth{Charge: at.readFacts().Effect, Approximate: true}, nil
	}
	other, err := b.usesAnotherClient(ctx, c, src, at.queue)
	d := broker.Depth{Charge: browseCostSource, Approximate: true, Detour: !other}
	if other {
		d.Detour = c.keepsFailures(ctx, at.queue) // for imports and give-backs
		d.Fanout = b.fanout(ctx, c, at.queue)
	}
	return d, err
}

package awssqs

// This file publishes the failure store's messages to SQS again: as a replay to a target queue, or back into the
// failure queue from which the store took them.

import (
	"context"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// OpenCopyPublisher opens a publisher for replayed messages, and implements [broker.Drainer]. It sends up to ten copies in
// one call, and those of one message group of a FIFO queue one after the other.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	if err := b.checkOpen(); err != nil {
		return nil, err
	}
	const window = 2 * maxBatchesInFlight * maxBatch // the most unconfirmed copies: enough for the batches in flight, and as many that wait
	return sift.NewCopyPublisher(ctx, &copyBuilder{broker: b, batchers: map[string]*batcher[pendingSend]{}}, window), nil
}

// copyBuilder makes and sends the copies of a copy publisher, and implements [sift.CopyBuilder]. One goroutine calls it, so it
// needs no lock.
type copyBuilder struct {
	broker   *Broker
	batchers map[string]*batcher[pendingSend] // by URL
}

// pendingSend is a message that waits for its batch, and the channel that gets its outcome.
type pendingSend struct {
	*outgoing
	result chan error
}

// Copy prepares the replay of m to the queue that the action names. An action without a queue asks to send the message
// back to where it came from. Copy refuses that, because only the message itself says where that is, and its producer
// could have named any target.
func (p *copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	if a.Target.Queue == "" {
		return sift.PreparedCopy{}, errNoOrigins
	}
	return p.prepare(ctx, m, a.Target, func(msg *rawMessage, url string) ([]*outgoing, error) {
		return p.broker.copiesForAction(msg, m, a, url)
	})
}

func (*copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, errNoReplies
}

// Return prepares a copy of m for the failure queue from which it was taken. The caller chooses mark, a text by which
// the copy can be recognized later. It becomes the header [broker.HeaderImported], unless there is no room for that.
func (p *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	return p.prepare(ctx, m, broker.Target{Queue: m.Queue}, func(msg *rawMessage, url string) (forms []*outgoing, err error) {
		// msg.packed is the content of the one attribute in which Holdfast keeps its headers (Fields).
		marked := *msg.packed
		marked.Fields = merged(maps.Clone(marked.Fields), map[string]any{broker.HeaderImported: mark})
		// If that attribute of the original could not be read, the copy's would be valid JSON, and hide the damage. An
		// invalid version makes a reader of the copy report unreadable failure headers, as before.
		if m.CaptureErr != nil && marked.Fields[broker.HeaderVersion] == nil {
			marked.Fields[broker.HeaderVersion] = "unreadable"
		}
		candidates := []*packedAttribute{&marked, msg.packed} // with the mark, and without
		// An original without Holdfast's headers may have no room for that attribute at all.
		if len(msg.packed.Fields) == 0 {
			candidates = append(candidates, &packedAttribute{})
		}
		for _, packed := range candidates {
			group := msg.group
			// packed.Group is the original's FIFO group, and is set only if the message was parked in a group of its
			// own. It gets one again, because SQS shows an operator only ten messages of a group.
			if packed.Group != "" && isFIFO(url) {
				group = msg.id // new for each copy; see prepare
			}
			o, err := msg.copyWith(packed, group)
			if err != nil {
				return nil, err
			}
			o.dedup = msg.id
			forms = append(forms, o)
		}
		return forms, nil
	})
}

// prepare rebuilds the SQS message that m was stored from, and prepares its copy. The rebuilt message has a new random
// id, so that no FIFO queue takes the copy for a duplicate. formsOf returns the forms of the copy, from the most
// complete to the smallest. The first that the target accepts is the one that is sent.
func (p *copyBuilder) prepare(
	ctx context.Context, m *broker.Stored, to broker.Target, formsOf func(msg *rawMessage, url string) ([]*outgoing, error),
) (sift.PreparedCopy, error) {
	if err := p.broker.checkOpen(); err != nil {
		return sift.PreparedCopy{}, err
	}
	url, err := p.broker.resolveTarget(ctx, to)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	msg, err := restoreRaw(m, p.broker.conf.KeepEnvelopes)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	forms, err := formsOf(msg, url)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.inBatch(ctx, url, forms...), nil
}

// inBatch returns a copy whose Publish sends the first form in a shared batch, and tries the others if SQS rejects it.
// The caller publishes copies with the same PreparedCopy.Key one after the other, which keeps the order of a FIFO
// message group.
func (p *copyBuilder) inBatch(ctx context.Context, url string, forms ...*outgoing) sift.PreparedCopy {
	batches := p.batcherFor(ctx, url)
	key := "" // an empty key asks for no order
	if isFIFO(url) {
		key = url + " " + forms[0].group
	}
	return sift.PreparedCopy{Key: key, Publish: func() error {
		result := make(chan error, 1)
		batches.add(pendingSend{forms[0], result})
		if err := <-result; len(forms) == 1 || !isMessageRejected(err) {
			return err
		}
		return p.broker.client.sendFirstAccepted(ctx, url, forms[1:]...)
	}}
}

// batcherFor returns the batcher that collects the copies for url, and creates it on first use.
func (p *copyBuilder) batcherFor(ctx context.Context, url string) *batcher[pendingSend] {
	if p.batchers[url] == nil {
		p.batchers[url] = &batcher[pendingSend]{sizeOf: pendingSend.size, send: func(batch []pendingSend) {
			list := make([]*outgoing, len(batch))
			for i, c := range batch {
				list[i] = c.outgoing
			}
			for i, err := range p.broker.client.sendBatch(ctx, url, list) {
				batch[i].result <- err
			}
		}}
	}
	return p.batchers[url]
}

package awssqs

import (
	"context"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// OpenCourier opens a publisher for replayed messages, and implements [broker.Drainer]. It sends up to ten copies in
// one call, and those of one message group of a FIFO queue one after the other.
func (b *Broker) OpenCourier(ctx context.Context) (broker.Courier, error) {
	if err := b.checkOpen(); err != nil {
		return nil, err
	}
	return sift.NewCourier(ctx, &copyBuilder{broker: b, batchers: map[string]*batcher[pendingSend]{}}, 2*maxBatchesInFlight*maxBatch), nil
}

// copyBuilder implements [sift.CopyBuilder].
type copyBuilder struct {
	broker   *Broker
	batchers map[string]*batcher[pendingSend] // by URL
}

type pendingSend struct {
	*outgoing
	result chan error
}

func (p *copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	if a.Target.Queue == "" {
		return sift.PreparedCopy{}, errNoOrigins
	}
	return p.prepare(ctx, m, a.Target, func(l *rawMessage, url string) ([]*outgoing, error) { return p.broker.copiesForAction(l, m, a, url) })
}

func (*copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, errNoReplies
}

// Return leaves out the mark if the message has no room for it.
func (p *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	return p.prepare(ctx, m, broker.Target{Queue: m.Queue}, func(l *rawMessage, url string) (forms []*outgoing, err error) {
		marked := *l.packed
		marked.Fields = merged(maps.Clone(marked.Fields), map[string]any{broker.HeaderImported: mark})
		if m.CaptureErr != nil && marked.Fields[broker.HeaderVersion] == nil { // the packed attribute was not JSON
			marked.Fields[broker.HeaderVersion] = "unreadable"
		}
		notes := []*packedAttribute{&marked, l.packed}
		if len(l.packed.Fields) == 0 { // it had no packed attribute, and may have no room for one
			notes = append(notes, &packedAttribute{})
		}
		for _, note := range notes {
			group := l.group
			if note.Group != "" && isFIFO(url) { // a parked message has a group of its own
				group = l.id
			}
			o, err := l.copyWith(note, group)
			if err != nil {
				return nil, err
			}
			o.dedup, forms = l.id, append(forms, o)
		}
		return forms, nil
	})
}

// prepare sends the first form of a copy that the target takes.
func (p *copyBuilder) prepare(
	ctx context.Context, m *broker.Stored, to broker.Target, formsOf func(l *rawMessage, url string) ([]*outgoing, error),
) (sift.PreparedCopy, error) {
	if err := p.broker.checkOpen(); err != nil {
		return sift.PreparedCopy{}, err
	}
	url, err := p.broker.resolveTarget(ctx, to)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	l, err := restoreRaw(m, p.broker.conf.KeepEnvelopes)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	forms, err := formsOf(l, url)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.inBatch(ctx, url, forms...), nil
}

func (p *copyBuilder) inBatch(ctx context.Context, url string, forms ...*outgoing) sift.PreparedCopy {
	line := p.batcherFor(ctx, url)
	key := ""
	if isFIFO(url) {
		key = url + " " + forms[0].group
	}
	return sift.PreparedCopy{Key: key, Publish: func() error {
		result := make(chan error, 1)
		line.add(pendingSend{forms[0], result})
		if err := <-result; len(forms) == 1 || !isMessageRejected(err) {
			return err
		}
		return p.broker.client.sendFirstAccepted(ctx, url, forms[1:]...)
	}}
}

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

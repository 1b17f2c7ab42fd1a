package jetstream

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// A courier has courierWindow copies in flight, and sends those above largeCopy bytes one by
// one: a stream refuses messages when 128 MiB of them wait.
const (
	courierWindow = 512
	largeCopy     = 128 << 10
)

// OpenCourier opens a publisher for replayed messages, and implements [broker.Drainer]. Its copies have no id for the
// server, so no stream takes one for a duplicate.
func (b *Broker) OpenCourier(ctx context.Context) (broker.Courier, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	return sift.NewCourier(ctx, copyBuilder{&router{broker: b, conn: c}}, courierWindow), nil
}

// copyBuilder implements [sift.CopyBuilder]. It sends each copy at once: the connection keeps their order.
type copyBuilder struct{ *router }

func (p copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	if m.Native[nativeRemnant] != "" {
		return sift.PreparedCopy{}, fmt.Errorf("%w: %w", errPartsGone, broker.ErrRefused)
	}
	out := copyForAction(m, restoreRaw(m), a)
	to, stream, err := p.address(ctx, out, a.Target, m)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.send(ctx, out, to.Queue, stream), nil
}

func (copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, errNoReplies
}

func (p copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	to := broker.Target{Queue: m.Queue}
	at, _ := parseQueueRef(m.Queue)
	if at.kind != kindParked && m.Capture != nil { // our own stream is trusted, so send only trusted data
		return p.Copy(ctx, m, broker.Action{Target: to, Stamp: map[string]any{broker.HeaderImported: mark}})
	}
	out := &nats.Msg{Header: copyHeaders(restoreRaw(m).Header, allHeaders), Data: m.Message.Body}
	out.Header[broker.HeaderImported] = []string{formatValue(mark)}
	if m.Native[nativeRemnant] != "" {
		out.Header[headerParts] = []string{"gone"}
	}
	stream, err := p.broker.route(out, to)
	if at.kind != kindParked { // only a parked queue outlives its source
		to, stream, err = p.address(ctx, out, to, m)
	}
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	setOriginHeaders(out.Header, m.Message.Origin.Exchange, m.Message.Origin.Key)
	return p.send(ctx, out, to.Queue, stream), nil
}

func (p copyBuilder) send(ctx context.Context, m outgoing, queue, stream string) sift.PreparedCopy {
	defer recycleHeaders(m.Header) // it is sent, or in parts
	return sift.PreparedCopy{Publish: p.publish(ctx, m, queue, stream)}
}

// The keys of [broker.Stored.Native].
const (
	nativeHeaders = "headers" // those that Message does not show as they were, as a URL's query
	nativeRemnant = "remnant" // the message's parts are gone
)

// nativeFields returns the data that a copy needs and m lacks, such as a Timestamp in another format.
func nativeFields(h nats.Header, m *broker.Message) map[string]string {
	if partsGone(&jetstream.RawStreamMsg{Header: h}) {
		return map[string]string{nativeRemnant: "1"}
	}
	odd, written := url.Values{}, encodeProperties(*m)
	for _, headers := range []nats.Header{h, unpack(h[headerPacked])} {
		for name, values := range headers {
			if name == headerTTL || setProperty(&broker.Message{}, name, "") && !slices.Equal(values, written[name]) {
				odd[name] = values
			}
		}
	}
	if len(odd) == 0 {
		return nil
	}
	return map[string]string{nativeHeaders: odd.Encode()}
}

// encodeProperties writes only the properties of m, with its id.
func encodeProperties(m broker.Message) nats.Header {
	m.Headers = nil
	return encodeHeadersWithID(&m)
}

func encodeHeadersWithID(m *broker.Message) nats.Header {
	h := encodeHeaders(m)
	if m.ID != "" {
		h[headerMessageID] = []string{m.ID}
	}
	return h
}

// restoreRaw rebuilds a drained message as it was stored, with an operator's edits.
func restoreRaw(m *broker.Stored) *jetstream.RawStreamMsg {
	h := encodeHeadersWithID(m.Message)
	odd, _ := url.ParseQuery(m.Native[nativeHeaders]) // it returns what it can read
	for name, values := range odd {
		var was broker.Message
		setProperty(&was, name, values[0])
		if slices.Equal(encodeProperties(was)[name], h[name]) {
			h[name] = values
		}
	}
	return &jetstream.RawStreamMsg{Header: h, Data: m.Message.Body}
}

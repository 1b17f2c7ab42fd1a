package jetstream

// A copy publisher ([broker.CopyPublisher]) publishes the failure store's messages to the broker again. This file builds those
// copies, and preserves the NATS headers that a [broker.Message] cannot represent.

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

// A copy publisher has up to copyPublisherWindow copies in flight. It sends those above largeCopy bytes one by one, because a stream
// refuses messages when 128 MiB of them wait to be stored.
const (
	copyPublisherWindow = 512
	largeCopy           = 128 << 10
)

// OpenCopyPublisher opens a publisher for replayed messages, and implements [broker.Drainer]. Its copies have no Nats-Msg-Id,
// so no stream drops one as a duplicate of its original.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	return sift.NewCopyPublisher(ctx, copyBuilder{&router{broker: b, conn: c}}, copyPublisherWindow), nil
}

// copyBuilder implements [sift.CopyBuilder]. Despite that name, it sends each copy at once, as the connection keeps
// their order. The Publish of the PreparedCopy then only waits for the server's answer.
type copyBuilder struct{ *router }

// Copy sends the copy of m to the target of action.
func (p copyBuilder) Copy(ctx context.Context, m *broker.Stored, action broker.Action) (sift.PreparedCopy, error) {
	if m.Native[nativeRemnant] != "" { // its body is lost
		return sift.PreparedCopy{}, fmt.Errorf("%w: %w", errPartsGone, broker.ErrRefused)
	}
	out := copyForAction(m, restoreRaw(m), action)
	to, stream, err := p.address(ctx, out, action.Target, m) // checks the target, and sets the subject of out
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.send(ctx, out, to.Queue, stream), nil
}

func (copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, errNoReplies
}

// Return puts m back into the queue from which the failure store took it. The header [broker.HeaderImported] shows that
// the message was put back from outside the broker. Its value is mark, which the caller chooses.
func (p copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	to := broker.Target{Queue: m.Queue}
	ref, _ := parseQueueRef(m.Queue)
	// A parked queue keeps failed messages for a person, and gets m back with every header. Any other queue leads to a
	// consumer, which trusts the failure headers (attempts, errors, origin) in Holdfast's streams. So if m has such
	// headers, use Copy there, which writes them anew from their parsed and checked form, m.Capture.
	if ref.kind != kindParked && m.Capture != nil {
		return p.Copy(ctx, m, broker.Action{Target: to, Stamp: map[string]any{broker.HeaderImported: mark}})
	}
	out := &nats.Msg{Header: copyHeaders(restoreRaw(m).Header, allHeaders), Data: m.Message.Body}
	out.Header[broker.HeaderImported] = []string{formatValue(mark)}
	if m.Native[nativeRemnant] != "" {
		out.Header[headerParts] = []string{"gone"} // names no valid parts, so readers see that they are missing
	}
	// Both route and address set the subject of out. address also checks that the queue's consumer exists, and its
	// results replace those of route. A parked queue needs no consumer.
	stream, err := p.broker.route(out, to)
	if ref.kind != kindParked {
		to, stream, err = p.address(ctx, out, to, m)
	}
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	// Routing has recorded the target as the origin. Put back the stream and the subject with which m first arrived.
	setOriginHeaders(out.Header, m.Message.Origin.Exchange, m.Message.Origin.Key)
	return p.send(ctx, out, to.Queue, stream), nil
}

// send sends m now. publish returns the function that waits for the answer.
func (p copyBuilder) send(ctx context.Context, m outgoing, queue, stream string) sift.PreparedCopy {
	defer recycleHeaders(m.Header) // to their pool; by then they are sent, or copied into the parts of a large message
	return sift.PreparedCopy{Publish: p.publish(ctx, m, queue, stream)}
}

// The keys of [broker.Stored.Native].
const (
	nativeHeaders = "headers" // headers that Message does not show as they were, encoded as a URL's query
	nativeRemnant = "remnant" // the message was stored in parts (copy_parts.go), which are gone
)

// nativeFields returns what the headers h have and their decoded message m has lost, such as Nats-TTL, or the exact
// text of a Timestamp. The failure store keeps it for restoreRaw. A property is a header that decoding turns into a
// field of m, such as its id, type or timestamp.
func nativeFields(h nats.Header, m *broker.Message) map[string]string {
	if partsGone(&jetstream.RawStreamMsg{Header: h}) {
		return map[string]string{nativeRemnant: "1"}
	}
	altered := url.Values{}
	written := encodeProperties(*m) // what a copy would have without the original's text
	// A header that the NATS client would refuse or change travels packed inside another, so look there too.
	for _, headers := range []nats.Header{h, unpack(h[headerPacked])} {
		for name, values := range headers {
			isAlteredProperty := isProperty(name, values) && !slices.Equal(values, written[name])
			if name == headerTTL || isAlteredProperty {
				altered[name] = values
			}
		}
	}
	if len(altered) == 0 {
		return nil
	}
	return map[string]string{nativeHeaders: altered.Encode()}
}

// isProperty reports whether a header holds a property of a message. Timestamp does so only if it can be parsed.
func isProperty(name string, values []string) bool {
	return len(values) > 0 && setProperty(&broker.Message{}, name, values[0])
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

// restoreRaw rebuilds a message of the failure store as the stream had it, with an operator's edits.
func restoreRaw(m *broker.Stored) *jetstream.RawStreamMsg {
	h := encodeHeadersWithID(m.Message)
	original, _ := url.ParseQuery(m.Native[nativeHeaders]) // it returns what it can read
	for name, values := range original {
		// Decode the original text and encode it again. If that gives what h has, nobody has edited this property, and
		// it gets its exact text back. Nats-TTL is no property, so both sides lack it, and it is restored too.
		var unedited broker.Message
		setProperty(&unedited, name, values[0])
		if slices.Equal(encodeProperties(unedited)[name], h[name]) {
			h[name] = values
		}
	}
	return &jetstream.RawStreamMsg{Header: h, Data: m.Message.Body}
}

package rocketmq

// Holdfast can drain failed messages from a topic into the failure store. A copy publisher publishes them from there again.
// This file saves what RocketMQ knows of a message beyond [broker.Message], and rebuilds the message.

import (
	"bytes"
	"compress/zlib"
	"context"
	"strconv"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// copyPublisherWindow is the most sends in flight. It is small, because a broker refuses a send that has waited 200 ms for
// its turn.
const copyPublisherWindow = 16

// OpenCopyPublisher opens a publisher for replayed messages, and implements [broker.Drainer].
//
// A broker stores the requests of one connection in any order. To keep their order, copies are sent one after the other
// if they share a sharding key, or if their target queue is a plain topic (and not TOPIC/GROUP), such as a parked or
// dead-letter topic.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	return sift.NewCopyPublisher(ctx, &copyBuilder{broker: b, targets: targetCache{}}, copyPublisherWindow), nil
}

// copyBuilder implements [sift.CopyBuilder].
type copyBuilder struct {
	broker  *Broker
	targets targetCache
}

func (p *copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	return p.prepare(ctx, m, a.Target, p.broker.names.copyForAction(restoreRaw(m), m, a))
}

func (*copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, unsupported("a reply")
}

// Return prepares a copy that goes back to the topic from which m was drained, and shows the same origin there. The
// copy has mark as its header [broker.HeaderImported].
func (p *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	out := copyRecord(restoreRaw(m), allHeaders)
	origin := m.Message.Origin
	out.properties.set(broker.HeaderImported, mark)
	if origin.Key != out.properties[propertyTags] {
		out.setOriginKey(origin.Key)
	}
	if deadLetterReason(m.Queue) != "" { // a dead-letter topic
		out.properties.set(propertyDeadTopic, origin.Exchange)
	}
	return p.prepare(ctx, m, broker.Target{Queue: m.Queue}, out)
}

// prepare resolves the target, preferably on the broker that m came from. The caller sends copies with the same
// PreparedCopy.Key in order.
func (p *copyBuilder) prepare(ctx context.Context, m *broker.Stored, target broker.Target, out outgoing) (sift.PreparedCopy, error) {
	to, err := p.targets.resolveTarget(ctx, p.broker, m.Native[nativeBroker], target)
	key := out.properties[propertySharding]
	if to.topic == target.Queue { // the target queue is a plain topic
		key = to.topic
	}
	return sift.PreparedCopy{Key: key, Publish: func() error { return to.publish(ctx, out) }}, err
}

// The keys of [broker.Stored.Native].
const (
	nativeBroker  = "broker"
	nativeFlag    = "flag"
	nativeSysFlag = "system-flag"

	// If the driver cannot decompress a body, it shows the compression as the message's ContentEncoding. nativeShown is
	// that value, and nativeHidden is the message's own Content-Encoding property, which it has replaced.
	nativeShown  = "shown-encoding"
	nativeHidden = "hidden-encoding"
)

// nativeFields returns what restoreRaw needs in addition to decoded, the decoded form of m.
func nativeFields(m *record, decoded *broker.Message, node *brokerNode) map[string]string {
	native := map[string]string{nativeBroker: node.name, nativeFlag: strconv.Itoa(m.flag), nativeSysFlag: strconv.Itoa(m.sysFlag & contentFlags)}
	if m.sysFlag&flagCompressed != 0 && bytes.Equal(m.body, decoded.Body) {
		native[nativeShown] = decoded.ContentEncoding
		native[nativeHidden] = m.properties[propertyContentEncoding]
	}
	return native
}

// restoreRaw rebuilds a drained message as it was stored, with an operator's edits.
func restoreRaw(m *broker.Stored) *record {
	msg := *m.Message
	r := &record{topic: m.Queue, body: msg.Body, born: max(msg.Timestamp.UnixMilli(), 0)}
	r.flag, _ = strconv.Atoi(m.Native[nativeFlag]) // 0 if it is missing
	r.sysFlag, _ = strconv.Atoi(m.Native[nativeSysFlag])
	switch shown := m.Native[nativeShown]; {
	case r.sysFlag&flagCompressed == 0: // it was never compressed
	case shown == "": // the driver has decompressed it; compress it again, or it may be too large to send
		r.body = deflated(msg.Body)
	case shown == msg.ContentEncoding: // the body is still compressed
		msg.ContentEncoding = m.Native[nativeHidden]
	default: // an edit has changed the encoding, so the stored compression no longer applies
		r.sysFlag &^= flagCompressed | flagCompression
	}
	r.properties = encodeProperties(&msg)
	return r
}

func deflated(body []byte) []byte {
	var out bytes.Buffer
	z := zlib.NewWriter(&out)
	_, _ = z.Write(body) // writing to a buffer cannot fail
	_ = z.Close()
	return out.Bytes()
}

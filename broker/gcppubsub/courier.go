package gcppubsub

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// courierWindow is how many copies a courier has in flight. Most of them wait for verification.
const courierWindow = 256

// OpenCourier opens a publisher for replayed messages, and implements [broker.Drainer]. Copies with one ordering key go
// one after the other.
func (b *Broker) OpenCourier(ctx context.Context) (broker.Courier, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	return sift.NewCourier(ctx, &copyBuilder{broker: b, conn: c}, courierWindow), nil
}

// copyBuilder implements [sift.CopyBuilder].
type copyBuilder struct {
	broker   *Broker
	conn     *conn
	targets  sift.TargetCache[destination]
	verifyMu sync.Mutex // lets one lookup of a topic verify many copies

	returns sift.TargetCache[destination] // the routes to subscriptions that Holdfast does not consume
}

func (p *copyBuilder) resolveTarget(ctx context.Context, to broker.Target) (destination, error) {
	to.Key = "" // the key does not affect the destination
	return p.targets.Get(to, func() (destination, error) {
		w, err := p.broker.resolveTarget(ctx, p.conn, to)
		if err == nil && w.verifier == nil { // without the grant for this, each copy would have an unknown outcome
			err = p.conn.verifyRouted(w.topic, routedCacheTTL)
		}
		return w, err
	})
}

func (p *copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	w, err := p.resolveTarget(ctx, a.Target)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	raw := restoreRaw(m)
	if err := checkAttributes(raw.GetAttributes()); err != nil { // an edit, which a fold would hide
		return sift.PreparedCopy{}, err
	}
	out := w.copyForAction(raw, m, m.Native[nativeOurs] != "", a)
	if err := w.checkFilter(m.Message, out, true); err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.prepare(ctx, w, out), nil
}

func (p *copyBuilder) Reply(ctx context.Context, m *broker.Stored, r *broker.Reply) (sift.PreparedCopy, error) {
	topic, answer, err := p.broker.names.buildReply(m.Message, r)
	return sift.PreparedCopy{Publish: func() error { return p.conn.publish(ctx, topic, answer) }}, err
}

// Return leaves out the mark if the message has no room for it.
func (p *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	w, err := p.resolveTarget(ctx, broker.Target{Queue: m.Queue})
	if err == nil && !w.ours() { // the other subscriptions of its topic have had the message
		w, err = p.returns.Get(broker.Target{Queue: m.Queue}, func() (destination, error) { return p.broker.backDestination(ctx, p.conn, w.source) })
	}
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	raw, from := restoreRaw(m), m.Message.Origin
	note := map[string]string{broker.HeaderImported: mark}
	if m.Capture == nil {
		setOriginHeaders(note, from.Exchange, from.Key)
	}
	notes := []map[string]string{note, {}}
	maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return isTransient(name) && !isDeadLetterRecord(name) })
	if m.Native[nativeOurs] == "" && m.Capture != nil { // our own queues are trusted, so send only trusted data
		maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return !exceptCapture(name) })
		notes = append(shrinkingCaptures(m.Capture.History(from), note), notes...)
	}
	if m.Native[nativeOurs] == "" { // a producer's fold would be opened there, and may hold failure headers
		maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return isChunk(name, attrFolded) })
	}
	for i := range notes {
		if out := firstCopyThatFits(w.topic, raw, raw.Attributes, notes[i:i+1], true); out != nil {
			return p.prepare(ctx, w, out), nil
		}
	}
	return p.prepare(ctx, w, raw), nil // the publish says which limit it exceeds
}

func (p *copyBuilder) prepare(ctx context.Context, w destination, m *pubsubpb.PubsubMessage) (prepared sift.PreparedCopy) {
	if key := m.GetOrderingKey(); key != "" {
		prepared.Key = w.topic + " " + key
	}
	if w.verifier == nil {
		prepared.Publish = func() error { return p.conn.publish(ctx, w.topic, m) }
		prepared.VerifyRouted = func() error { return verificationError(p.verifyRouted(ctx, w.topic)) }
		return prepared
	}
	var instance string
	prepared.Publish = func() (err error) {
		instance, err = w.verifier.send(ctx, m)
		return err
	}
	prepared.VerifyRouted = func() error {
		result := make(chan error, 1)
		w.verifier.verify(instance, func(err error) { result <- err })
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return verificationError(ctx.Err())
		}
	}
	return prepared
}

// verifyRouted checks that somebody subscribes to topic, by a lookup that begins after the call.
func (p *copyBuilder) verifyRouted(ctx context.Context, topic string) error {
	confirmed := time.Now()
	p.conn.sleep(verifyInterval)
	p.verifyMu.Lock()
	defer p.verifyMu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	return p.conn.verifyRouted(topic, time.Since(confirmed))
}

// verificationError reports a failed lookup as an unknown outcome: the copy was published.
func verificationError(err error) error {
	if err == nil || errors.Is(err, broker.ErrUnrouted) {
		return err
	}
	return fmt.Errorf("gcppubsub: cannot check whether the copy is kept: %w: %s", broker.ErrUnknown, err.Error())
}

// The keys of [broker.Stored.Native]. It also has the attributes of properties that Message does
// not show as they were, such as an empty one.
const (
	nativeKey  = "ordering-key"
	nativeOurs = "ours" // it came by our own route, so its failure headers are trusted
)

func nativeFields(p *pubsubpb.PubsubMessage, m *broker.Message, at scannedSubscription) map[string]string {
	native, written := map[string]string{}, encodeMessage(m).GetAttributes()
	if key := p.GetOrderingKey(); key != "" {
		native[nativeKey] = key
	}
	if at.trusts(p) {
		native[nativeOurs] = "1"
	}
	for name := range properties {
		if v, there := p.GetAttributes()[name]; there && (v == "" || v != written[name]) {
			native[name] = v
		}
	}
	return native
}

// restoreRaw rebuilds a drained message as it was received, with an operator's edits.
func restoreRaw(m *broker.Stored) *pubsubpb.PubsubMessage {
	p := encodeMessage(m.Message)
	p.OrderingKey = m.Native[nativeKey]
	was := decodeMessage(&pubsubpb.PubsubMessage{Attributes: m.Native})
	written := encodeMessage(&was).GetAttributes()
	for name, v := range m.Native {
		if properties[name] && written[name] == p.Attributes[name] {
			p.Attributes[name] = v
		}
	}
	return p
}

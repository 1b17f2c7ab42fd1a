package gcppubsub

// A failure store drains subscriptions of failed messages: it moves the messages into a database. This file publishes
// copies of them: as a replay, for another attempt, or as a return to the subscription from which they were drained.
//
// A message can be published only to a topic, and so reaches all of its subscriptions. The driver's own subscriptions,
// which it creates beside a consumer's, each have a topic to themselves. One of them, named -back, thus lets a copy
// reach that consumer alone. Failure headers, which record why and how often a message has failed, are trusted only in
// these subscriptions, since any producer can forge them elsewhere.
//
// Pub/Sub confirms a message even if no subscription keeps it. So each copy is verified after its publish, by a check
// that its subscription exists.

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

// copyPublisherWindow is how many copies the publisher, a "copy publisher", has in flight. Most of them wait for verification.
const copyPublisherWindow = 256

// OpenCopyPublisher opens a publisher for replayed messages, and implements [broker.Drainer]. Copies with one ordering key go
// one after the other.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	return sift.NewCopyPublisher(ctx, &copyBuilder{broker: b, conn: c}, copyPublisherWindow), nil
}

// copyBuilder implements [sift.CopyBuilder]: it prepares the copies that the copy publisher then publishes.
type copyBuilder struct {
	broker   *Broker
	conn     *conn
	targets  sift.TargetCache[destination]
	verifyMu sync.Mutex // lets one lookup of a topic verify many copies

	returns sift.TargetCache[destination] // for Return: the -back destinations of subscriptions that Holdfast does not consume
}

// resolveTarget finds the topic through which a target is reached, and caches the answer.
func (p *copyBuilder) resolveTarget(ctx context.Context, to broker.Target) (destination, error) {
	to.Key = "" // the key does not affect the destination
	return p.targets.Get(to, func() (destination, error) {
		dest, err := p.broker.resolveTarget(ctx, p.conn, to)
		// Only a subscription has a verifier. For a topic, check before any publish that somebody subscribes. If that
		// lookup first failed afterwards, each copy would have an unknown outcome.
		if err == nil && dest.verifier == nil {
			err = p.conn.verifyRouted(dest.topic, routedCacheTTL)
		}
		return dest, err
	})
}

// Copy prepares the replay of m to the action's target.
func (p *copyBuilder) Copy(ctx context.Context, m *broker.Stored, action broker.Action) (sift.PreparedCopy, error) {
	dest, err := p.resolveTarget(ctx, action.Target)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	raw := restoreRaw(m)
	// An operator's edit may have broken one of Pub/Sub's limits. Check now: to make room, the copy may pack attributes
	// into a JSON text, which would hide that.
	if err := checkAttributes(raw.GetAttributes()); err != nil {
		return sift.PreparedCopy{}, err
	}
	trusted := m.Native[nativeOurs] != ""
	out := dest.copyForAction(raw, m, trusted, action)
	// Refuse a copy that the subscription's filter would silently drop. An unedited replay may have passed it before.
	const replay = true
	if err := dest.checkFilter(m.Message, out, replay); err != nil {
		return sift.PreparedCopy{}, err
	}
	return p.prepare(ctx, dest, out), nil
}

// Reply prepares an operator's answer to the stored request m. Unlike a copy, it is not verified.
func (p *copyBuilder) Reply(ctx context.Context, m *broker.Stored, r *broker.Reply) (sift.PreparedCopy, error) {
	topic, answer, err := p.broker.names.buildReply(m.Message, r)
	return sift.PreparedCopy{Publish: func() error { return p.conn.publish(ctx, topic, answer) }}, err
}

// Return prepares a copy of m for the subscription from which it was drained. The copy has mark, a text of the store's
// such as the id of this return, as its header [broker.HeaderImported], unless the message has no room for that.
func (p *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	dest, err := p.resolveTarget(ctx, broker.Target{Queue: m.Queue})
	if err == nil && !dest.ours() {
		// The subscription shows no sign of a Holdfast consumer, so dest is its topic, which would reach the other
		// subscriptions again. Give it a -back subscription, which Holdfast's commands and the store read together with
		// it.
		dest, err = p.returns.Get(broker.Target{Queue: m.Queue}, func() (destination, error) { return p.broker.backDestination(ctx, p.conn, dest.source) })
	}
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	raw := restoreRaw(m)
	from := m.Message.Origin
	marked := map[string]string{broker.HeaderImported: mark}
	if m.Capture == nil { // without failure headers, nothing else says where it was first published
		setOriginHeaders(marked, from.Exchange, from.Key)
	}
	additions := []map[string]string{marked, {}} // sets of attributes; the first that fits is added, at worst the empty one
	// Drop the attributes of one delivery, but keep those that show where a dead letter came from.
	maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return isTransient(name) && !isDeadLetterRecord(name) })
	trusted := m.Native[nativeOurs] != ""
	if !trusted && m.Capture != nil {
		// Failure headers are trusted at the destination, but a producer may have forged these. Send only their history
		// (the errors and their times), in the fullest form that fits.
		maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return !exceptCapture(name) }) // drops the failure headers
		additions = append(shrinkingCaptures(m.Capture.History(from), marked), additions...)
	}
	if !trusted {
		// The attrFolded attributes pack others into JSON ("folding"). The destination would unpack them, and a producer
		// may have hidden failure headers there.
		maps.DeleteFunc(raw.Attributes, func(name, _ string) bool { return isChunk(name, attrFolded) })
	}
	// Try one set at a time, so that folding is preferred to a smaller set. Given all sets, firstCopyThatFits would
	// fold only as a last resort.
	for i := range additions {
		if out := firstCopyThatFits(dest.topic, raw, raw.Attributes, additions[i:i+1], withFolding); out != nil {
			return p.prepare(ctx, dest, out), nil
		}
	}
	return p.prepare(ctx, dest, raw), nil // the publish says which limit it exceeds
}

// prepare returns the two steps for a copy: its publish, and the verification. Copies with the same Key are published
// one after the other.
func (p *copyBuilder) prepare(ctx context.Context, dest destination, m *pubsubpb.PubsubMessage) (prepared sift.PreparedCopy) {
	if key := m.GetOrderingKey(); key != "" {
		prepared.Key = dest.topic + " " + key
	}
	if dest.verifier == nil { // the target is a topic, so any subscription will do
		prepared.Publish = func() error { return p.conn.publish(ctx, dest.topic, m) }
		prepared.VerifyRouted = func() error { return verificationError(p.verifyRouted(ctx, dest.topic)) }
		return prepared
	}
	// instance identifies the subscription as it was at the publish. One that was deleted and created again since has
	// the same name, but not the copy.
	var instance string
	prepared.Publish = func() (err error) {
		instance, err = dest.verifier.send(ctx, m)
		return err
	}
	prepared.VerifyRouted = func() error {
		result := make(chan error, 1)
		dest.verifier.verify(instance, func(err error) { result <- err })
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return verificationError(ctx.Err())
		}
	}
	return prepared
}

// verifyRouted checks that somebody subscribes to topic, by a lookup that begins after the call. It first waits, so
// that the copies of one interval share that lookup.
func (p *copyBuilder) verifyRouted(ctx context.Context, topic string) error {
	confirmed := time.Now()
	p.conn.sleep(verifyInterval)
	p.verifyMu.Lock()
	defer p.verifyMu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	maxAge := time.Since(confirmed) // reuses a lookup only if it began after this copy was confirmed
	return p.conn.verifyRouted(topic, maxAge)
}

// verificationError reports a failed lookup as an unknown outcome: the copy was published. It keeps only the text of
// err, so that err's own class is hidden. [broker.ErrUnrouted] is no failure but the answer: nobody subscribes.
func verificationError(err error) error {
	if err == nil || errors.Is(err, broker.ErrUnrouted) {
		return err
	}
	return fmt.Errorf("gcppubsub: cannot check whether the copy is kept: %w: %s", broker.ErrUnknown, err.Error())
}

// The keys of [broker.Stored.Native], the map in which the store keeps what a [broker.Message] cannot hold.
//
// Some attributes, the "properties", become fields of a Message: Timestamp, for example. The map also has the exact text
// of each of them that would not survive decoding and encoding, such as an empty one, or a time that is not in UTC.
const (
	nativeKey  = "ordering-key"
	nativeOurs = "ours" // set if its failure headers are trusted: see [scannedSubscription.trusts]
)

// nativeFields returns the value of [broker.Stored.Native]: what restoreRaw needs besides m, the decoded form of raw.
// at is the subscription from which raw was pulled.
func nativeFields(raw *pubsubpb.PubsubMessage, m *broker.Message, at scannedSubscription) map[string]string {
	native := map[string]string{}
	reencoded := encodeMessage(m).GetAttributes()
	if key := raw.GetOrderingKey(); key != "" {
		native[nativeKey] = key
	}
	if at.trusts(raw) {
		native[nativeOurs] = "1"
	}
	for name := range properties {
		if v, there := raw.GetAttributes()[name]; there && (v == "" || v != reencoded[name]) {
			native[name] = v
		}
	}
	return native
}

// restoreRaw rebuilds a drained message as it was received, with an operator's edits.
func restoreRaw(m *broker.Stored) *pubsubpb.PubsubMessage {
	raw := encodeMessage(m.Message)
	raw.OrderingKey = m.Native[nativeKey]
	// Put the saved texts through the same decoding and encoding as m. If a property comes out the same, it is
	// unedited.
	unedited := decodeMessage(&pubsubpb.PubsubMessage{Attributes: m.Native})
	reencoded := encodeMessage(&unedited).GetAttributes()
	for name, v := range m.Native {
		if properties[name] && reencoded[name] == raw.Attributes[name] { // the property was not edited, so restore its exact text
			raw.Attributes[name] = v
		}
	}
	return raw
}

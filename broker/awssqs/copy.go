package awssqs

// SQS cannot change a message. So to park one (keep it for a person) or hold one (keep it until it can be retried), the
// driver sends a copy with failure headers: a [broker.Capture], which records why and how often the message has failed.
//
// The copy must fit two limits: ten attributes, and the queue's message size. All of Holdfast's data therefore shares
// one attribute, the [packedAttribute]. If the message's own attributes leave no room even for that one, they are
// "folded": moved into its JSON. The driver unfolds them when it receives the copy.

import (
	"maps"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxAttributes is how many attributes a message may have.
	maxAttributes = 10

	// maxMessage is the size limit in bytes for a message, and for a whole batch. It includes the names, types and values of
	// attributes. A queue may have a lower limit, such as one created when SQS allowed 256 KiB.
	maxMessage = 1 << 20

	// captureReserve is the room that failure headers need without their error texts, given the longest queue names
	// that SQS allows.
	captureReserve = 2 << 10

	// maxText is the most bytes of an error text on a copy.
	maxText = 2 << 10
)

// noWait is the wait of a copy that does not go to the hold queue.
const noWait time.Duration = 0

// outgoing is a message to be sent.
type outgoing struct {
	body       string
	attributes attributes
	group      string // the message group; empty for none
	dedup      string // the deduplication id, for a FIFO queue
	trace      string // the X-Ray header
	isNew      bool   // it is a producer's message or an outbox row, and no copy
}

func (o *outgoing) size() int { return len(o.body) + attributesSize(o.attributes) }

func attributesSize(a attributes) (n int) {
	for name, v := range a {
		n += len(name) + len(aws.ToString(v.DataType)) + len(aws.ToString(v.StringValue)) + len(v.BinaryValue)
	}
	return n
}

// oversize reports whether a message leaves no room for failure headers in a queue that takes maxBytes for a message.
func (msg *rawMessage) oversize(maxBytes int) bool {
	return len(msg.body)+attributesSize(msg.attributes) > maxBytes-captureReserve
}

// copyWith makes a copy that carries packed. It may change packed, by folding attributes into it. An empty group keeps
// the message group with which the message was first published.
func (msg *rawMessage) copyWith(packed *packedAttribute, group string) (*outgoing, error) {
	o := &outgoing{body: msg.body, attributes: msg.attributes, group: group, trace: msg.trace}
	if group == "" {
		o.group = msg.originalGroup()
	}
	err := o.pack(packed)
	return o, err
}

// withoutEmpty leaves out the attributes without a value, which SQS refuses.
func withoutEmpty(a attributes) attributes {
	out := make(attributes, len(a)+1) // pack adds one
	for name, v := range a {
		if aws.ToString(v.StringValue) != "" || len(v.BinaryValue) > 0 {
			out[name] = v
		}
	}
	return out
}

// pack adds packed to the attributes of o. It first moves into packed.Folded the attributes that SQS would refuse: the
// empty ones, and all of them if there is no room for one more. It adds nothing if there is nothing to carry.
func (o *outgoing) pack(packed *packedAttribute) error {
	kept := withoutEmpty(o.attributes)
	if packed.empty() && len(kept) == len(o.attributes) {
		return nil
	}
	// Ten attributes leave no room for packed. If one of them is Holdfast's own, the ordering key, folding that is
	// enough, and other clients can still read the rest.
	if len(kept) == maxAttributes {
		delete(kept, broker.HeaderOrderingKey)
	}
	if len(kept) >= maxAttributes { // still no room, so fold them all
		clear(kept)
	}
	if len(kept) < len(o.attributes) { // fold those that were not kept
		packed.Folded = fold(o.attributes)
		// Every attribute has a DataType, so this tests whether kept has the name.
		isKept := func(name string, _ foldedAttribute) bool { return kept[name].DataType != nil }
		maps.DeleteFunc(packed.Folded, isKept)
	}
	attribute, err := packed.attribute()
	if err != nil {
		return err
	}
	kept[packedName] = attribute
	o.attributes = kept
	return nil
}

// copyWithCapture makes a copy that carries the failure headers c and fits in maxBytes. It never cuts the body. It
// shortens the error texts first, then keeps only the failure headers of [minimalCapture]. If even that does not fit,
// it returns a copy without failure headers, and hasCapture is false.
//
// group is a message group for the copy, or empty for that of the original. A parked copy in a FIFO queue gets one of
// its own. wait is how long a held copy waits.
func (msg *rawMessage) copyWithCapture(c *broker.Capture, group string, maxBytes int, wait time.Duration) (o *outgoing, hasCapture bool, err error) {
	for _, smaller := range shrinkingCaptures(c) {
		// SQS gives the copy a new id, and does not say that the original was a dead letter. So packed records both,
		// beside what an earlier copy has carried.
		packed := &packedAttribute{
			Fields: msg.packed.nonFailureFields(), ID: msg.originalID(),
			Exchange: msg.packed.Exchange, Key: msg.packed.Key, Wait: wait.Milliseconds(),
		}
		packed.Dead = msg.diedIn()
		if group != "" { // the copy's own group would hide the original's
			packed.Group = msg.originalGroup()
		}
		smaller.Each(func(name string, v any) { packed.Fields[name] = v })
		if o, err = msg.copyWith(packed, group); err != nil || o.size() <= maxBytes {
			return o, true, err
		}
	}
	o, err = msg.copyWith(&packedAttribute{}, group)
	return o, false, err
}

// copyBodyOnly copies the body and as many failure headers as fit, but none of the message's own attributes. It is a
// last resort: SQS rejects some attributes that it once accepted, for example after its rules for names change.
func (msg *rawMessage) copyBodyOnly(c *broker.Capture, group string, maxBytes int) (*outgoing, error) {
	bodyOnly := &rawMessage{id: msg.id, body: msg.body, packed: &packedAttribute{ID: msg.originalID()}, group: msg.originalGroup()}
	o, _, err := bodyOnly.copyWithCapture(c, group, maxBytes, noWait)
	return o, err
}

// shrinkingCaptures lists ever smaller forms of c: with long error texts, short ones and none, and the minimal form.
func shrinkingCaptures(c *broker.Capture) []broker.Capture {
	var list []broker.Capture
	for _, textLimit := range []int{maxText, maxText / 4, 0} {
		short := *c
		short.Error = fingerprint.Shorten(c.Error, textLimit)
		short.Cause = fingerprint.Shorten(c.Cause, textLimit)
		list = append(list, short)
	}
	return append(list, minimalCapture(c))
}

// minimalCapture keeps only the counts, times and origin from which a consumer decides whether to retry, hold or park
// the message.
func minimalCapture(c *broker.Capture) broker.Capture {
	return broker.Capture{
		ID: c.ID, Attempt: c.Attempt, Lap: c.Lap, Crashes: c.Crashes, Reason: c.Reason, Origin: c.Origin,
		FirstFailedAt: c.FirstFailedAt, Failures: c.Failures, Wait: c.Wait, RefusedSince: c.RefusedSince, Exhausted: c.Exhausted, Recorded: c.Recorded,
		Unpublished: c.Unpublished,
	}
}

// systemAttributes returns the attribute that carries the X-Ray header, if there is one.
func (o *outgoing) systemAttributes() map[string]types.MessageSystemAttributeValue {
	if o.trace == "" {
		return nil
	}
	return map[string]types.MessageSystemAttributeValue{
		string(types.MessageSystemAttributeNameForSendsAWSTraceHeader): {
			DataType: aws.String(typeText), StringValue: aws.String(o.trace),
		},
	}
}

func unlessEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

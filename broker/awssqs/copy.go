package awssqs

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

	// captureReserve is the largest size of the failure headers without their texts, given the longest names that SQS allows.
	captureReserve = 2 << 10

	// maxText is the most bytes of an error text on a copy.
	maxText = 2 << 10
)

// outgoing is a message to be sent.
type outgoing struct {
	body       string
	attributes attributes
	group      string // empty for none
	dedup      string // of a FIFO queue
	trace      string
}

func (o *outgoing) size() int { return len(o.body) + attributesSize(o.attributes) }

func attributesSize(a attributes) (n int) {
	for name, v := range a {
		n += len(name) + len(aws.ToString(v.DataType)) + len(aws.ToString(v.StringValue)) + len(v.BinaryValue)
	}
	return n
}

// oversize reports whether a message leaves no room for failure headers in a queue with a limit of most bytes.
func (l *rawMessage) oversize(most int) bool {
	return len(l.body)+attributesSize(l.attributes) > most-captureReserve
}

// copyWith makes a copy that carries p. If the message already has ten attributes, they are folded into p, and this
// driver unfolds them on receipt.
func (l *rawMessage) copyWith(p *packedAttribute, group string) (*outgoing, error) {
	o := &outgoing{body: l.body, attributes: l.attributes, group: group, trace: l.trace}
	if group == "" {
		o.group = l.originalGroup()
	}
	err := o.pack(p)
	return o, err
}

// withoutEmpty leaves out the attributes without a value, which SQS refuses.
func withoutEmpty(a attributes) attributes {
	out := make(attributes, len(a)+1)
	for name, v := range a {
		if aws.ToString(v.StringValue) != "" || len(v.BinaryValue) > 0 {
			out[name] = v
		}
	}
	return out
}

func (o *outgoing) pack(p *packedAttribute) error {
	a := withoutEmpty(o.attributes)
	if p.empty() && len(a) == len(o.attributes) {
		return nil
	}
	if len(a) == maxAttributes { // other clients can still read the rest if only this one is folded
		delete(a, broker.HeaderOrderingKey)
	}
	if len(a) >= maxAttributes {
		clear(a)
	}
	if len(a) < len(o.attributes) {
		p.Folded = fold(o.attributes)
		maps.DeleteFunc(p.Folded, func(name string, _ foldedAttribute) bool { return a[name].DataType != nil })
	}
	v, err := p.attribute()
	if err != nil {
		return err
	}
	a[packedName] = v
	o.attributes = a
	return nil
}

// copyWithCapture makes a copy that carries c and fits in most bytes. It never cuts the body. It shortens the texts first, then
// drops everything that routing does not depend on. If even that does not fit, it returns a bare copy and false.
//
// group is the copy's own message group; empty for that of the original. wait is how long a held copy waits.
func (l *rawMessage) copyWithCapture(c *broker.Capture, group string, most int, wait time.Duration) (o *outgoing, whole bool, err error) {
	for _, lean := range shrinkingCaptures(c) {
		p := &packedAttribute{Fields: l.packed.stamps(), ID: l.originalID(), Exchange: l.packed.Exchange, Key: l.packed.Key, Wait: wait.Milliseconds()}
		p.Dead = l.diedIn()
		if group != "" {
			p.Group = l.originalGroup()
		}
		lean.Each(func(name string, v any) { p.Fields[name] = v })
		if o, err = l.copyWith(p, group); err != nil || o.size() <= most {
			return o, true, err
		}
	}
	o, err = l.copyWith(&packedAttribute{}, group)
	return o, false, err
}

// copyBodyOnly copies the body and as many failure headers as fit, but none of the message's own attributes. SQS rejects
// some attributes that it once accepted, for example after its rules for names change.
func (l *rawMessage) copyBodyOnly(c *broker.Capture, group string, most int) (*outgoing, error) {
	o, _, err := (&rawMessage{id: l.id, body: l.body, packed: &packedAttribute{ID: l.originalID()}, group: l.originalGroup()}).copyWithCapture(c, group, most, 0)
	return o, err
}

// shrinkingCaptures lists progressively smaller forms of c.
func shrinkingCaptures(c *broker.Capture) []broker.Capture {
	var list []broker.Capture
	for _, most := range []int{maxText, maxText / 4, 0} {
		short := *c
		short.Error = fingerprint.Shorten(c.Error, most)
		short.Cause = fingerprint.Shorten(c.Cause, most)
		list = append(list, short)
	}
	return append(list, minimalCapture(c))
}

// minimalCapture keeps only the fields that decide where a message goes.
func minimalCapture(c *broker.Capture) broker.Capture {
	return broker.Capture{
		ID: c.ID, Attempt: c.Attempt, Lap: c.Lap, Crashes: c.Crashes, Reason: c.Reason, Origin: c.Origin,
		FirstFailedAt: c.FirstFailedAt, Failures: c.Failures, Wait: c.Wait, RefusedSince: c.RefusedSince, Exhausted: c.Exhausted,
	}
}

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

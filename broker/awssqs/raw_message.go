package awssqs

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

// System attributes. Each receive asks for all of them, at no extra call.
const (
	sysReceives         = string(types.MessageSystemAttributeNameApproximateReceiveCount)
	sysSent             = string(types.MessageSystemAttributeNameSentTimestamp)
	sysGroup            = string(types.MessageSystemAttributeNameMessageGroupId)
	sysSequence         = string(types.MessageSystemAttributeNameSequenceNumber)
	sysTrace            = string(types.MessageSystemAttributeNameAWSTraceHeader)
	sysDeadLetterSource = string(types.MessageSystemAttributeNameDeadLetterQueueSourceArn)
)

// rawMessage is a message as it was received. The driver makes copies from it, to park, hold or replay the message. So
// it may itself be a copy, whose packed attribute has the failure headers and the id and group of the original.
//
// If it came through SNS without raw delivery, its body is an envelope: JSON with the published body and attributes.
type rawMessage struct {
	id                  string           // assigned by SQS; each copy gets a new one
	receipt             string           // the handle with which to delete or hide it
	body                string           // as it came, an envelope included
	attributes          attributes       // the message's own, without the packed one
	wireAttributes      attributes       // as they came, with the packed one
	packed              *packedAttribute // the attribute with Holdfast's own data; never nil
	packedErr           error            // why that attribute could not be read
	packedInEnvelope    bool             // packed was read from the SNS envelope, so a producer wrote it, not the driver
	sns                 *snsEnvelope     // the parsed envelope, or nil
	group               string           // its message group
	trace               string           // the trace header of AWS X-Ray
	sent                time.Time        // by the clock of SQS
	sequence            string           // of a FIFO queue: a number of twenty digits
	receiveCount        int              // 1 for the first delivery; 0 if SQS reports no count
	deadLetterSourceARN string           // of a dead letter: the queue that SQS moved it from
}

// parseRawMessage reads a received message. If it has no packed attribute itself, one inside its SNS envelope is used.
// With keepEnvelopes, an envelope is treated as any other body.
func parseRawMessage(raw types.Message, keepEnvelopes bool) *rawMessage {
	system := raw.Attributes
	msg := &rawMessage{
		id: aws.ToString(raw.MessageId), receipt: aws.ToString(raw.ReceiptHandle), body: aws.ToString(raw.Body),
		attributes: make(attributes, len(raw.MessageAttributes)), wireAttributes: raw.MessageAttributes, packed: &packedAttribute{},
		group: system[sysGroup], trace: system[sysTrace], deadLetterSourceARN: system[sysDeadLetterSource], sequence: system[sysSequence],
	}
	msg.receiveCount = broker.Deliveries(parseInt(system[sysReceives])) // clamps it to a non-negative int
	if ms := parseInt(system[sysSent]); ms > 0 {
		msg.sent = time.UnixMilli(ms)
	}
	for name, v := range raw.MessageAttributes {
		if name != packedName {
			msg.attributes[name] = v
		}
	}
	packed, hasPacked := raw.MessageAttributes[packedName]
	if !keepEnvelopes {
		msg.sns = parseSNSEnvelope(msg.body)
	}
	if msg.sns != nil && !hasPacked {
		packed, hasPacked = msg.sns.attributes()[packedName]
		msg.packedInEnvelope = hasPacked
	}
	if hasPacked {
		msg.unpack(aws.ToString(packed.StringValue))
	}
	return msg
}

// parseInt returns 0 for a missing or invalid number.
func parseInt(s string) int64 {
	if s == "" { // avoid allocating an error for a missing value
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// unpack reads the packed attribute, and restores the attributes that were folded into it for lack of room.
func (msg *rawMessage) unpack(text string) {
	p, err := parsePacked(text)
	if err != nil {
		msg.packedErr = err
		return
	}
	msg.packed = p
	if len(p.Folded) > 0 {
		for name, v := range p.unfold() {
			msg.attributes[name] = v
		}
		// The driver never folds a packed attribute into another, so one in there is forged. If it stayed, a later
		// copy could send it as the real one.
		delete(msg.attributes, packedName)
	}
}

// decode is the message as its reader sees it, with any envelope removed.
func (msg *rawMessage) decode() broker.Message {
	body, a := msg.body, msg.attributes
	if msg.sns != nil {
		body, a = *msg.sns.Message, msg.sns.attributes()
		delete(a, packedName)                 // its content comes from msg.packed
		for name, v := range msg.attributes { // those beside the envelope win over those inside
			a[name] = v
		}
	}
	m := decodeMessage(body, a, msg.packed)
	if id := msg.originalID(); id != "" {
		if m.Headers == nil {
			m.Headers = make(map[string]any, 1)
		}
		m.ID = cmp.Or(m.ID, id)
		m.Headers[HeaderMessageID] = id
		if msg.trace != "" && m.Headers[sysTrace] == nil { // an attribute of that name wins
			m.Headers[sysTrace] = msg.trace
		}
	}
	return m
}

// originalID is the id that the message got when it was published. SQS assigns a new id to each copy and each SNS delivery.
func (msg *rawMessage) originalID() string {
	switch {
	case msg.packed.ID != "":
		return msg.packed.ID
	case msg.sns != nil:
		return msg.sns.MessageID
	}
	return msg.id
}

// anyQueue makes readCapture accept the failure headers of any queue.
const anyQueue = ""

// readCapture reads a message's failure headers, if they were written for queue, in any of its spellings.
func (msg *rawMessage) readCapture(queue string) (*broker.Capture, error) {
	if msg.packedErr != nil {
		return nil, msg.packedErr
	}
	// ReadCapture compares names exactly, so give it the spelling that the headers use.
	if written, _ := msg.packed.Fields[broker.HeaderQueue].(string); queue != "" && sameQueue(written, queue) {
		queue = written
	}
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := msg.packed.Fields[name]
		return v, ok
	}, queue)
}

// origin says where a message that was received from queue was first published, without using its failure headers. The
// result's Exchange is a topic, and its Key a routing key or else the message group. They come from the message, which
// can forge them, so a replay cannot take them as its target.
func (msg *rawMessage) origin(queue string) broker.Origin {
	o := broker.Origin{Exchange: msg.packed.Exchange, Key: msg.packed.Key, Queue: queue}
	if o.Exchange == "" && msg.sns != nil {
		o.Exchange = msg.sns.TopicArn
	}
	if o.Key == "" {
		o.Key = msg.originalGroup()
	}
	if msg.deadLetterSourceARN != "" {
		o.Queue = msg.deadLetterSource()
	}
	return o
}

// deadLetterSource returns the queue's name, which ends the ARN, or "" if SQS has not moved this message.
func (msg *rawMessage) deadLetterSource() string {
	return msg.deadLetterSourceARN[strings.LastIndexByte(msg.deadLetterSourceARN, ':')+1:]
}

// diedIn names the queue from which SQS has once dead-lettered the message, or is empty. For a copy that comes from the
// packed attribute, which any sender can forge.
func (msg *rawMessage) diedIn() string { return cmp.Or(msg.deadLetterSource(), msg.packed.Dead) }

// originalGroup is the message group that the original had. A parked copy on a FIFO queue has another.
func (msg *rawMessage) originalGroup() string {
	if validGroup(msg.packed.Group) { // not if it is empty, or is a forged value that SQS would refuse
		return msg.packed.Group
	}
	return msg.group
}

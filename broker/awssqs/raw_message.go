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

// rawMessage is a message as it was received. Copies are made from it.
type rawMessage struct {
	id                  string // assigned by SQS; each copy gets a new one
	receipt             string
	body                string // as it came, an envelope included
	attributes          attributes
	packed              *packedAttribute // never nil
	packedErr           error
	packedInEnvelope    bool         // packed was read from the envelope, where only a producer writes
	sns                 *snsEnvelope // or nil
	group               string
	trace               string
	sent                time.Time // by the clock of SQS
	sequence            string    // of a FIFO queue: a number of twenty digits
	receiveCount        int       // as the broker counts, 1 or more where it counts
	deadLetterSourceARN string    // the ARN of the queue that SQS moved it from
}

// parseRawMessage reads a received message. It reads the stamp, even from inside an envelope, before anything
// interprets the receive count.
func parseRawMessage(raw types.Message, keepEnvelopes bool) *rawMessage {
	system := raw.Attributes
	l := &rawMessage{
		id: aws.ToString(raw.MessageId), receipt: aws.ToString(raw.ReceiptHandle), body: aws.ToString(raw.Body),
		attributes: make(attributes, len(raw.MessageAttributes)), packed: &packedAttribute{},
		group: system[sysGroup], trace: system[sysTrace], deadLetterSourceARN: system[sysDeadLetterSource], sequence: system[sysSequence],
	}
	l.receiveCount = broker.Deliveries(parseInt(system[sysReceives]))
	if ms := parseInt(system[sysSent]); ms > 0 {
		l.sent = time.UnixMilli(ms)
	}
	for name, v := range raw.MessageAttributes {
		if name != packedName {
			l.attributes[name] = v
		}
	}
	stamp, stamped := raw.MessageAttributes[packedName]
	if !keepEnvelopes {
		l.sns = parseSNSEnvelope(l.body)
	}
	if l.sns != nil && !stamped {
		stamp, stamped = l.sns.attributes()[packedName]
		l.packedInEnvelope = stamped
	}
	if stamped {
		l.unpack(aws.ToString(stamp.StringValue))
	}
	return l
}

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

func (l *rawMessage) unpack(text string) {
	p, err := parsePacked(text)
	if err != nil {
		l.packedErr = err
		return
	}
	l.packed = p
	if len(p.Folded) > 0 {
		for name, v := range p.unfold() {
			l.attributes[name] = v
		}
		delete(l.attributes, packedName) // forged: on a copy without failure headers it would pass for ours
	}
}

// decode is the message as its reader sees it, with any envelope removed.
func (l *rawMessage) decode() broker.Message {
	body, a := l.body, l.attributes
	if l.sns != nil {
		body, a = *l.sns.Message, l.sns.attributes()
		delete(a, packedName)
		for name, v := range l.attributes {
			a[name] = v
		}
	}
	m := decodeMessage(body, a, l.packed)
	if id := l.originalID(); id != "" {
		if m.Headers == nil {
			m.Headers = make(map[string]any, 1)
		}
		m.ID = cmp.Or(m.ID, id)
		m.Headers[HeaderMessageID] = id
		if l.trace != "" && m.Headers[sysTrace] == nil {
			m.Headers[sysTrace] = l.trace
		}
	}
	return m
}

// originalID is the id that the message got when it was published. SQS assigns a new id to each copy and each SNS delivery.
func (l *rawMessage) originalID() string {
	switch {
	case l.packed.ID != "":
		return l.packed.ID
	case l.sns != nil:
		return l.sns.MessageID
	}
	return l.id
}

// readCapture reads a message's failure headers, if they were written for queue.
func (l *rawMessage) readCapture(queue string) (*broker.Capture, error) {
	if l.packedErr != nil {
		return nil, l.packedErr
	}
	if written, _ := l.packed.Fields[broker.HeaderQueue].(string); queue != "" && sameQueue(written, queue) {
		queue = written
	}
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := l.packed.Fields[name]
		return v, ok
	}, queue)
}

// origin is where the message was first published, as far as it says without failure headers. It cannot be used as a
// target: SQS knows only queues.
func (l *rawMessage) origin(queue string) broker.Origin {
	o := broker.Origin{Exchange: l.packed.Exchange, Key: l.packed.Key, Queue: queue}
	if o.Exchange == "" && l.sns != nil {
		o.Exchange = l.sns.TopicArn
	}
	if o.Key == "" {
		o.Key = l.originalGroup()
	}
	if l.deadLetterSourceARN != "" {
		o.Queue = l.deadLetterSource()
	}
	return o
}

func (l *rawMessage) deadLetterSource() string {
	return l.deadLetterSourceARN[strings.LastIndexByte(l.deadLetterSourceARN, ':')+1:]
}

// diedIn names the queue from which SQS has once moved the message, or is empty. Anybody who sends can claim one.
func (l *rawMessage) diedIn() string { return cmp.Or(l.deadLetterSource(), l.packed.Dead) }

// originalGroup is the message group that the original had.
func (l *rawMessage) originalGroup() string {
	if validGroup(l.packed.Group) {
		return l.packed.Group
	}
	return l.group
}

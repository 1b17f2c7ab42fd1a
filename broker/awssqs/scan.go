package awssqs

// SQS cannot show a message without delivering it. So to browse or replay a queue, an operator's command scans it: it
// receives the messages, keeps them hidden for a lease (a visibility timeout) while it decides on each, and then
// releases those that stay. The queue is usually a dead-letter queue, or one of the driver's own: a parked queue or a
// hold queue.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

func newID() string { return rand.Text() }

const browseCost = "SQS shows messages only by delivering them: each scan counts as a delivery of every message seen, " +
	"towards the attempts of its budget and any redrive policy of the queue, and hides them from consumers meanwhile"

// Depth counts a queue's messages, and implements [broker.Sifter]. The counts are SQS's approximate ones, and SQS does
// not report consumers (Blind). In the driver's own queues, hidden messages are counted too, since all of them wait.
// Depth also reports the side effects of a scan: as a text in Charge, and as [readcost.Facts] in ReadCost.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if err := b.checkOpen(); err != nil {
		return broker.Depth{}, err
	}
	// queue may also be the ARN of a replay's target in another AWS service. For a queue, serviceOf returns "".
	if service := serviceOf(queue); service != "" && !b.names.isParkedOrHold(queue) {
		// A function, a topic or a bus cannot be counted. Fanout warns of who else would get a replay to it.
		return broker.Depth{Blind: true, Fanout: fanouts[service]}, cmp.Or(b.client.checkServiceTarget(queue), unsupported("to count or browse %.300q, which is no queue", queue))
	}
	attrs, _, err := b.queueAttributes(ctx, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	depth := broker.Depth{Messages: readyCount(attrs), Approximate: true, Blind: true}
	visibilityTimeout := time.Duration(parseInt(attrs[string(types.QueueAttributeNameVisibilityTimeout)])) * time.Second
	maxReceiveCount := redriveLimit(attrs[attrRedrive]) // 0 without a redrive policy
	// This is how long SQS redelivers an unacknowledged message before it dead-letters it.
	depth.Redelivers = max(visibilityTimeout, time.Second) * time.Duration(maxReceiveCount)
	ownQueue := b.names.isParkedOrHold(queue)
	if ownQueue {
		depth.Messages += inFlightCount(attrs)
	}
	if !ownQueue || maxReceiveCount > 0 { // otherwise a receive does no harm
		depth.Charge = browseCost
	}
	if !ownQueue && isFIFO(queue) {
		depth.Charge += "; a scan sees only the first ten of each message group, until those are removed"
	}
	facts := b.readFacts(queue, attrs)
	facts.Effect = depth.Charge
	depth.ReadCost = readcost.Fixed(facts)
	return depth, nil
}

// readFacts describes what a receive costs in queue: it always counts as a delivery, also towards a redrive policy.
func (b *Broker) readFacts(queue string, attributes map[string]string) readcost.Facts {
	f := readcost.Facts{Counting: readcost.AlwaysCounts, CountsAttempts: true}
	if b.names.isParkedOrHold(queue) {
		f.Kind = readcost.OwnQueue
	}
	if limit := redriveLimit(attributes[attrRedrive]); limit > 0 {
		f.Limit = optional.Counted(int64(limit))
		f.Cure = "remove its redrive policy, if it only has failed messages"
	}
	return f
}

// readyCount returns how many messages wait for a delivery, the delayed ones included, from a queue's attributes.
func readyCount(a map[string]string) int {
	return int(parseInt(a[string(types.QueueAttributeNameApproximateNumberOfMessages)]) +
		parseInt(a[string(types.QueueAttributeNameApproximateNumberOfMessagesDelayed)]))
}

// inFlightCount returns how many messages are hidden because a client has received them.
func inFlightCount(a map[string]string) int {
	return int(parseInt(a[string(types.QueueAttributeNameApproximateNumberOfMessagesNotVisible)]))
}

// Sift scans a queue, and implements [broker.Sifter]. It receives each message, and releases the kept ones when it
// ends. A scan that is killed leaves them hidden for one lease. It sees at most ten messages of a FIFO message group,
// unless it removes them: SQS shows no more while those are unacknowledged.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	attrs, url, err := b.queueAttributes(ctx, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	// In a FIFO queue, the messages that the scan hides block the rest of their message group.
	grouped := isFIFO(queue) && !b.names.isCompanion(queue, b.names.parked) // parked messages have a group each
	source := &scanSource{
		leaseQueue: leaseQueue{storedReader: storedReader{broker: b, queue: queue}, url: url},
		counted:    readyCount(attrs) + inFlightCount(attrs), grouped: grouped, native: opts.Native,
	}
	cost := readcost.Of(b.readFacts(queue, attrs))
	// pick decides on each message: keep it, copy it elsewhere, or remove it.
	run := &sift.Run{Options: opts, Pick: pick}
	_, err = sift.Scan(ctx, run, source, sift.ScanConfig{
		Lease: b.conf.Lease, Wait: pollWait, MaxBatch: maxBatch, Parallel: scanWindow / maxBatch, Window: scanWindow,
		Now: b.client.clock.latest, Charged: cost.Level == readcost.Costs, Grouped: grouped,
	})
	if run.Sum.Kept > 0 { // each message that stays is now one receive closer to the limit of a redrive policy
		readcost.SessionOf(ctx).SetWarning(queue, cost.NearLimitWarning(source.highestCount))
	}
	return run.Sum, err
}

// scanWindow is how many messages a scan sorts by age: SQS gives them in no order.
const scanWindow = 100

// storedReader converts the messages of one queue to the form that operators and the failure store see.
type storedReader struct {
	broker  *Broker
	queue   string
	sources sift.TargetCache[bool] // by queue name: whether its redrive policy leads to this queue
}

// verifyDeadLetterSource sets the source of a dead letter that was returned from the failure store. SQS no longer knows
// that source, so only the packed attribute (msg.packed, the JSON attribute with Holdfast's own data) names it. Any
// sender can forge that, so it counts only if the named queue's redrive policy leads here. msg.deadLetterSourceARN then
// gets the plain name, not an ARN.
func (s *storedReader) verifyDeadLetterSource(ctx context.Context, msg *rawMessage) error {
	claimed := msg.packed.Dead
	if claimed == "" || msg.deadLetterSourceARN != "" || !validName(strings.TrimSuffix(claimed, fifoSuffix)) {
		return nil
	}
	leadsHere, err := s.sources.Get(broker.Target{Queue: claimed}, func() (bool, error) {
		attrs, _, err := s.broker.queueAttributes(ctx, sibling(s.queue, claimed))
		if broker.ConcernsOneMessage(err) || errors.Is(err, broker.ErrPermission) { // such as a missing queue: the claim is unproven
			err = nil
		}
		// The policy is JSON, in which the ARN of the dead-letter queue ends with its name.
		return strings.Contains(attrs[attrRedrive], ":"+nameOf(s.queue)+`"`), err
	})
	if leadsHere {
		msg.deadLetterSourceARN = claimed
	}
	return err
}

// toStored converts a message to the form that an operator sees, and may update msg. Failure headers (the capture) are
// trusted only in the driver's own queues, and only if SQS has not moved the message there.
func (s *storedReader) toStored(ctx context.Context, msg *rawMessage) (*broker.Stored, error) {
	ownQueue := s.broker.names.isParkedOrHold(s.queue)
	if msg.packedInEnvelope && ownQueue {
		// This copy had no room for its failure headers, so what the envelope has in their place is the producer's.
		msg.packed = &packedAttribute{}
		msg.packedErr = nil
	}
	if err := s.verifyDeadLetterSource(ctx, msg); err != nil {
		return nil, err
	}
	m := msg.decode()
	if ownQueue {
		// Drop a producer's attributes that are named like failure headers: an edit or an import would make them real.
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) && msg.packed.Fields[name] == nil })
	}
	capture, err := msg.readCapture(anyQueue)
	m.Origin = msg.origin(s.queue)
	// A message that SQS has moved has a deadLetterSourceARN.
	if ownQueue && msg.deadLetterSourceARN == "" && capture != nil {
		m.Origin = capture.Origin
	} else {
		capture = capture.Spent(m.Origin) // anybody may have written it, so keep only its history and its counts
		if ownQueue && capture != nil {
			maps.Copy(m.Headers, fieldsOf(capture)) // a copy that returns from the failure store gets these headers
		}
	}
	m.Origin.Queue = s.originName(ctx, m.Origin.Queue)
	if !ownQueue {
		s.addDeadLetterHeaders(ctx, msg, m.Headers)
	}
	if capture != nil {
		capture.Origin.Queue = m.Origin.Queue
		m.Attempt = capture.Attempt
		m.Lap = capture.Lap // how often it was held
	}
	stored := s.broker.formats.Attach(&broker.Stored{Message: &m, Queue: s.queue, Capture: capture, CaptureErr: err})
	if msg.deadLetterSourceARN != "" {
		stored.DeadLettered = "maxReceiveCount" // the reason, as operators see it
	}
	return stored, nil
}

// originName gives a source one spelling. A plain name is that of a queue in the account of this one.
func (s *storedReader) originName(ctx context.Context, source string) string {
	switch source {
	case "", s.queue:
		return source
	case nameOf(source): // a plain name
		source = sibling(s.queue, source)
	}
	return s.broker.QueueName(ctx, source)
}

// addDeadLetterHeaders adds when the dead letter was first sent and, if another AWS service has failed to deliver it,
// its target. It also saves the time in msg.packed, so that it survives a stay in the failure store.
func (s *storedReader) addDeadLetterHeaders(ctx context.Context, msg *rawMessage, headers map[string]any) {
	if msg.packed.Sent == "" && !msg.sent.IsZero() {
		msg.packed.Sent = msg.sent.UTC().Format(time.RFC3339Nano)
	}
	if msg.packed.Sent != "" && headers != nil {
		headers[dlqformat.SQSSentAt] = msg.packed.Sent
	}
	if target := dlqformat.AWSTarget(dlqformat.DeadLetter{Headers: headers, Body: []byte(msg.body)}); target != "" {
		headers[dlqformat.SQSTarget] = s.broker.QueueName(ctx, target)
	}
}

var (
	errNoOrigins = unsupported("a copy to an origin: a message must not choose its target, so name a queue, or the ARN of a topic, a function or a bus")
	errNoReplies = unsupported("a reply: SQS has no reply addresses")
)

// copiesForAction makes the copy for an action in progressively smaller forms, in case the queue rejects the larger
// ones. A fresh copy (action.Fresh) starts again, with only the history of its failures. Any other keeps its failure
// headers. Both get action.Stamp: headers such as the id of the replay.
//
// A fresh copy omits its stamp and history if the message has ten attributes or no room for them: matching the original
// matters more. A message with more than ten was published folded into the packed attribute, and stays folded.
func (b *Broker) copiesForAction(msg *rawMessage, stored *broker.Stored, action broker.Action, url string) (forms []*outgoing, err error) {
	attrs := msg.attributes
	fieldSets := []map[string]any{} // Holdfast's fields for each form
	if action.Fresh {
		msg, attrs = freshMessage(msg, stored)
		msg = msg.withoutRemovedHeaders(stored.Message.Formats.Custom().Remove)
		fieldSets = append(fieldSets, fieldsOf(stored.History(action.Target)), nil) // with its history, and without
	} else {
		// Without a capture there is one form. With one, two replace it: with the whole capture, and with its
		// essentials.
		fieldSets = append(fieldSets, msg.packed.nonFailureFields())
		if c := stored.Capture; c != nil { // toStored has left in it only what can be trusted
			minimal := minimalCapture(c)
			fieldSets = []map[string]any{merged(msg.packed.nonFailureFields(), fieldsOf(c)), merged(msg.packed.nonFailureFields(), fieldsOf(&minimal))}
		}
	}
	// SQS allows ten attributes. To add the packed one as an eleventh, the driver moves ("folds") the others into it,
	// where a consumer without Holdfast does not find them.
	mustStayUnfolded := action.Fresh && len(attrs) == maxAttributes && !mayFold(stored, action)
	for _, fields := range fieldSets {
		o, err := b.copyWith(msg, attrs, action, url, fields, action.Stamp)
		if err != nil {
			return nil, err
		}
		if o.size() <= maxMessage && !mustStayUnfolded {
			forms = append(forms, o)
		}
	}
	// The last resort has no packed attribute. A copy that is not fresh gets it only if no other form fits, since it
	// loses its failure headers.
	if action.Fresh || len(forms) == 0 {
		o, _ := b.bareCopy(msg, attrs, action, url)
		forms = append(forms, o)
	}
	return forms, nil
}

// freshMessage returns the message and its attributes as they were before it failed. Holdfast's consumers park a body
// unchanged, but other libraries and AWS services may add attributes, or wrap the body in a report of the failure.
func freshMessage(msg *rawMessage, stored *broker.Stored) (*rawMessage, attributes) {
	if stored.Capture != nil && stored.Capture.Reason != "" { // Reason says why a Holdfast consumer has parked it
		return msg, withoutFailure(stored.Message, msg.attributes)
	}
	fresh := *msg
	fresh.sns = parseSNSEnvelope(msg.body)
	m := fresh.decode()
	deadLetter := dlqformat.DeadLetter{Headers: m.Headers, Body: m.Body, DeadLettered: stored.DeadLettered != "", Custom: stored.Message.Formats.Custom()}
	payload := dlqformat.PayloadOf(deadLetter)
	wasWrapped := !bytes.Equal(payload.Body, m.Body)
	// added names the attributes of a failure that withoutFailure misses, since their names alone are too common.
	var added []string
	if !deadLetter.DeadLettered { // a library or a service has sent it here, not a redrive policy
		added = dlqformat.AddedFields(m.Headers, deadLetter.Custom)
	}
	attrs := withoutFailure(stored.Message, msg.attributes)
	// An envelope is removed if SNS has only carried the report of the failure.
	if fresh.sns != nil {
		if !dlqformat.ReportedThroughSNS(deadLetter) { // the consumer got this envelope too, so it stays
			return msg, attrs
		}
		attrs = withoutFailure(stored.Message, fresh.sns.attributes())
		delete(attrs, packedName)
		fresh.body = *fresh.sns.Message
	}
	for _, name := range added {
		delete(attrs, name)
	}
	for name, v := range payload.Headers {
		attrs[name] = encodeValue(v)
	}
	if wasWrapped {
		delete(attrs, attrTransfer)
		fresh.body = encodeBody(payload.Body, attrs)
	}
	return &fresh, attrs
}

// mayFold reports whether a replay keeps its stamp although that folds its ten attributes into the packed one. A replay
// from the failure store needs the stamp to learn the outcome. Folding is safe if the copy returns to the Holdfast
// consumer that has parked it, which unfolds it.
func mayFold(m *broker.Stored, action broker.Action) bool {
	c := m.Capture
	fromStore := action.Stamp[broker.HeaderReceipt] != nil
	wasParked := c != nil && c.Reason != ""
	return fromStore && wasParked && sameQueue(c.Origin.Queue, action.Target.Queue)
}

func fieldsOf(c *broker.Capture) map[string]any {
	fields := map[string]any{}
	c.Each(func(name string, v any) { fields[name] = v })
	return fields
}

// merged adds other to one, and returns one.
func merged(one, other map[string]any) map[string]any {
	maps.Copy(one, other)
	return one
}

// copyWith is bareCopy with the packed attribute added, which carries fields.
func (b *Broker) copyWith(msg *rawMessage, attrs attributes, action broker.Action, url string, fields ...map[string]any) (*outgoing, error) {
	o, packed := b.bareCopy(msg, attrs, action, url)
	for _, list := range fields {
		maps.Copy(packed.Fields, list)
	}
	return o, o.pack(packed)
}

// bareCopy returns a copy of msg without a packed attribute, and separately the packed attribute that records its
// origin.
func (b *Broker) bareCopy(msg *rawMessage, attrs attributes, action broker.Action, url string) (*outgoing, *packedAttribute) {
	packed := &packedAttribute{Fields: map[string]any{}, ID: msg.originalID(), Exchange: msg.packed.Exchange}
	o := &outgoing{body: msg.body, attributes: attrs, group: msg.originalGroup(), trace: msg.trace, dedup: string(copyScan) + "-" + msg.id}
	if !action.Fresh {
		packed.Key = msg.packed.Key
	}
	// A consumer's copy of a dead letter records in Dead which queue it died in. Keep that, unless this copy returns to
	// that queue.
	if msg.deadLetterSourceARN == "" && msg.packed.Dead != nameOf(url) {
		packed.Dead = msg.packed.Dead
	}
	// key is the routing key that the action asks for. setKey makes it the FIFO group if it can, and else packs it.
	switch key := action.Target.Key; {
	case key == "":
		if isFIFO(url) && o.group == "" {
			o.group = defaultGroup
		}
	case o.group != "" && key == msg.packed.Key: // the original had this routing key in addition to its group
		packed.Key = key
	default:
		b.setKey(o, packed, url, key)
	}
	return o, packed
}

// withoutFailure leaves out the attributes that record a failure, whether Holdfast or another library has added them.
func withoutFailure(m *broker.Message, a attributes) attributes {
	out := make(attributes, len(a))
	for name, v := range a {
		if !broker.FailureFieldOf(m, name) {
			out[name] = v
		}
	}
	return out
}

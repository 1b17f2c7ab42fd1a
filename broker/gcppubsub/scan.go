package gcppubsub

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

// Sift scans a queue, and implements [broker.Sifter]. Pub/Sub gives messages in no order, so Sift pulls up to 1,000 at
// once and presents them in publish order. On a source, each message pulled counts as a delivery.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	src, list, err := b.scannedSubscriptions(ctx, c, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{storedReader: storedReader{b, c, queue, src, map[string]string{}}, opts: opts, pick: pick, startedAt: time.Now()}
	for _, at := range list {
		if over, err := s.scan(ctx, at); over || err != nil {
			return s.sum, err
		}
	}
	return s.sum, nil
}

// storedReader reads the messages of a queue, for a scan or a drain.
type storedReader struct {
	broker      *Broker
	conn        *conn
	queue       string
	source      source
	backSources map[string]string // the answers of sourceOfBack
}

// scanRun holds the state of one scan.
type scanRun struct {
	storedReader
	opts      broker.SiftOptions
	pick      func(context.Context, *broker.Stored) (broker.Action, error)
	sum       broker.Sifted
	startedAt time.Time

	target      broker.Target // the last that copies went to, whatever their key
	destination destination

	instance string                      // of the subscription that keeps the copies
	copied   []*pubsubpb.ReceivedMessage // whose copies are confirmed, and not yet known to be kept
	flushed  time.Time
}

// scan visits the messages of a subscription, and reports whether the scan is over. A kept message stays
// unacknowledged until the end, or it would come round again.
func (s *scanRun) scan(ctx context.Context, at scannedSubscription) (over bool, err error) {
	g := s.conn.newLeasedMessages(ctx, at.path, scanWindow, false)
	defer g.releaseAll()
	defer func() { err = errors.Join(err, s.flush(g)) }()
	for {
		list, err := g.nextWindow(ctx)
		if err != nil {
			return true, err
		}
		for _, m := range list {
			if s.opts.Limit > 0 && s.sum.Seen >= s.opts.Limit {
				return true, nil
			}
			if g.rounds > 1 && m.GetMessage().GetPublishTime().AsTime().After(s.startedAt) {
				continue // it arrived later
			}
			if err := ctx.Err(); err != nil {
				return true, err
			}
			if over, err := s.visit(ctx, g, at, m); over || err != nil {
				return true, err
			}
		}
		if !g.more {
			return false, nil
		}
	}
}

// visit calls pick for one message and carries out the action.
func (s *scanRun) visit(ctx context.Context, g *leasedMessages, at scannedSubscription, m *pubsubpb.ReceivedMessage) (over bool, err error) {
	if m.Message, err = s.unfold(ctx, at, m.GetMessage()); err != nil {
		return true, err
	}
	stored := s.toStored(at, m.GetMessage())
	stored.Position = s.sum.Seen
	action, err := s.pick(ctx, stored)
	s.sum.Seen++
	if err != nil {
		s.sum.Kept++
	} else {
		err = s.apply(context.WithoutCancel(ctx), g, m, stored, at.trusts(m.GetMessage()), action)
	}
	s.reportProgress()
	return action.Verb == broker.VerbStop, err
}

func (s *scanRun) reportProgress() {
	if s.opts.Settled != nil {
		s.opts.Settled(s.sum)
	}
}

// unfold restores the attributes that a copy of ours folded.
func (s *storedReader) unfold(ctx context.Context, at scannedSubscription, p *pubsubpb.PubsubMessage) (*pubsubpb.PubsubMessage, error) {
	ours := at.trusts(p)
	if ours {
		p = unfoldAttributes(p)
	}
	queue, err := s.sourceOfBack(ctx, p.GetAttributes()[deadLetterFrom])
	if ours || queue == "" {
		return p, err
	}
	return unfoldAttributes(p), nil
}

// sourceOfBack is the source whose -back subscription has this id, or nothing: its dead letters are
// the source's. The label decides, since anybody's subscription can have such a name.
func (s *storedReader) sourceOfBack(ctx context.Context, id string) (string, error) {
	path := ownQueue{s.broker.names.project, id}.subscription()
	src, named := s.broker.names.sourceOf(path, backSuffix)
	if queue, asked := s.backSources[id]; asked || !named {
		return queue, nil
	}
	sub, err := s.conn.subscription(ctx, path)
	if err != nil && !isAny(err, broker.ErrMissing, broker.ErrPermission) {
		return "", err
	}
	s.backSources[id] = ""
	if sub.GetLabels()[label] == kindBack {
		s.backSources[id] = src.queue
	}
	return s.backSources[id], nil
}

// toStored converts a message to the form that an operator sees.
func (s *storedReader) toStored(at scannedSubscription, p *pubsubpb.PubsubMessage) *broker.Stored {
	m := decodeMessage(p)
	c, err := readCapture(p.GetAttributes(), "")
	ours := at.trusts(p)
	m.Origin = origin(p, c, ours, "", s.source.queue)
	if !ours {
		c = c.History(m.Origin)
	}
	if c != nil {
		m.Attempt, m.Lap = c.Attempt, c.Lap
	}
	dead := ""
	if from := p.GetAttributes()[deadLetterFrom]; from != "" {
		dead = "delivery attempts"
		if c == nil || !ours {
			m.Origin.Queue = cmp.Or(s.backSources[from], from)
		}
	}
	return &broker.Stored{Message: &m, Queue: s.queue, Capture: c, CaptureErr: err, DeadLettered: dead}
}

// apply does what pick said and counts it. An action that has begun is not interrupted, but each call has a timeout.
func (s *scanRun) apply(
	ctx context.Context, g *leasedMessages, m *pubsubpb.ReceivedMessage, stored *broker.Stored, ours bool, a broker.Action,
) (err error) {
	count := &s.sum.Kept
	if a.Verb != broker.VerbKeep && a.Verb != broker.VerbStop && !g.stillLeased(m) {
		err = fmt.Errorf("gcppubsub: message %.100s: its lease has ended, and somebody else may have it: %w", m.GetMessage().GetMessageId(), broker.ErrRefused)
		return s.opts.Fail(&s.sum, stored, err)
	}
	switch a.Verb {
	case broker.VerbCopy:
		return s.copy(ctx, g, m, stored, ours, a)
	case broker.VerbReply:
		count, err = &s.sum.Replied, s.reply(ctx, m.GetMessage(), a.Reply)
	case broker.VerbDrop:
		count = &s.sum.Dropped
	}
	if err == nil && count != &s.sum.Kept {
		_, err = g.remove([]*pubsubpb.ReceivedMessage{m})
	}
	if err != nil {
		return s.opts.Fail(&s.sum, stored, err)
	}
	*count++
	return nil
}

// copy publishes a copy of a message. Its original is removed with others once the
// copies are known to be kept.
func (s *scanRun) copy(
	ctx context.Context, g *leasedMessages, m *pubsubpb.ReceivedMessage, stored *broker.Stored, ours bool, a broker.Action,
) error {
	to := a.Target
	to.Key = "" // the key does not affect the destination
	if to != s.target {
		if err := s.flush(g); err != nil { // copies to the previous target
			s.sum.Kept++
			return err
		}
	}
	err := s.resolveTarget(ctx, to)
	if err == nil {
		err = s.send(ctx, s.destination.copyForAction(m.GetMessage(), stored, ours, a))
	}
	if err != nil {
		return s.opts.Fail(&s.sum, stored, s.opts.OfCopy(err))
	}
	s.copied = append(s.copied, m)
	if time.Since(s.flushed) >= verifyInterval || len(s.copied) == maxCopied {
		return s.flush(g)
	}
	return nil
}

// maxCopied is the most originals that have been copied but not yet removed. A killed process leaves about that many
// messages in both queues.
const maxCopied = 64

func (s *scanRun) send(ctx context.Context, m *pubsubpb.PubsubMessage) error {
	if s.destination.verifier == nil {
		return s.conn.publish(ctx, s.destination.topic, m)
	}
	_, err := s.destination.verifier.send(ctx, m)
	return err
}

// resolveTarget resolves a target and keeps the result, to save a lookup per copy.
func (s *scanRun) resolveTarget(ctx context.Context, target broker.Target) (err error) {
	if target == s.target {
		return nil
	}
	s.destination, err = s.broker.resolveTarget(ctx, s.conn, target)
	if err == nil && s.destination.verifier != nil {
		s.instance, err = s.destination.verifier.currentInstance()
	}
	if s.target = target; err != nil {
		s.target = broker.Target{}
	}
	return err
}

// flush removes the originals of copies that are kept.
func (s *scanRun) flush(g *leasedMessages) error {
	list := s.copied
	s.copied, s.flushed = nil, time.Now()
	if len(list) == 0 {
		return nil
	}
	var err error
	if s.destination.verifier != nil {
		err = s.destination.verifier.await(s.instance)
	} else {
		err = s.conn.verifyRouted(s.destination.topic, 0)
	}
	gone := 0
	if err == nil {
		gone, err = g.remove(list)
	}
	s.sum.Copied += gone
	s.sum.Kept += len(list) - gone
	s.reportProgress()
	return err
}

// copyForAction makes the copy that an action asks for. One that goes to a topic, where others read it, has nothing folded:
// matching the original matters more than a stamp.
func (w destination) copyForAction(p *pubsubpb.PubsubMessage, stored *broker.Stored, ours bool, a broker.Action) *pubsubpb.PubsubMessage {
	want := allHeaders
	if a.Fresh {
		want = exceptFailureHeaders
	}
	bare := copyOf(p, copyHeaders(p.GetAttributes(), want))
	stamp := map[string]string{}
	for name, v := range a.Stamp {
		stamp[name] = formatValue(v)
	}
	notes := []map[string]string{stamp, {}}
	if !a.Fresh && !ours { // moving a message by hand does not make its failure headers trusted
		bare.Attributes = copyHeaders(bare.Attributes, exceptCapture)
		if stored.Capture != nil {
			notes = slices.Concat(shrinkingCaptures(stored.Capture, stamp), notes)
		}
	}
	if a.Fresh {
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) {
			bare.Data = body
		}
		notes = slices.Concat(shrinkingCaptures(stored.History(a.Target), stamp), notes)
	}
	if a.Target.Queue != "" && a.Target.Key == "" {
		setOriginHeaders(bare.Attributes, stored.Message.Origin.Exchange, stored.Message.Origin.Key)
	}
	w.setRoute(bare, a.Target)
	if m := firstCopyThatFits(w.topic, bare, bare.Attributes, notes, a.Target.Queue != ""); m != nil {
		return m
	}
	return bare // and the service says why it does not take it
}

func (s *scanRun) reply(ctx context.Context, p *pubsubpb.PubsubMessage, r *broker.Reply) error {
	request := decodeMessage(p)
	topic, m, err := s.broker.names.buildReply(&request, r)
	if err != nil {
		return err
	}
	return s.conn.publish(ctx, topic, m)
}

// buildReply is an operator's reply to a request, and where it goes.
func (n names) buildReply(request *broker.Message, r *broker.Reply) (topic string, m *pubsubpb.PubsubMessage, err error) {
	if request.ReplyTo == "" || r == nil {
		return "", nil, fmt.Errorf("gcppubsub: the message names no reply address: %w", broker.ErrUnrouted)
	}
	return n.topic(request.ReplyTo), encodeReply(request, r), nil
}

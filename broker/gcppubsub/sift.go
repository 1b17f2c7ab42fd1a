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

// Sift implements [broker.Sifter]. Pub/Sub gives messages in no order, so Sift pulls up to 1,000 at once and presents them
// in publish order. On a source, each message pulled counts as a delivery.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	src, list, err := b.shelves(ctx, c, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &going{viewer: viewer{b, c, queue, src, map[string]string{}}, opts: opts, pick: pick, begun: time.Now()}
	for _, at := range list {
		if over, err := s.through(ctx, at); over || err != nil {
			return s.sum, err
		}
	}
	return s.sum, nil
}

// viewer reads the messages of a queue, for a sift or a drain.
type viewer struct {
	broker *Broker
	conn   *conn
	queue  string
	source source
	behind map[string]string // the answers of sourceBehind
}

// going is one sift.
type going struct {
	viewer
	opts  broker.SiftOptions
	pick  func(context.Context, *broker.Stored) (broker.Action, error)
	sum   broker.Sifted
	begun time.Time

	target broker.Target // the last that copies went to, whatever their key
	way    way

	mark    string                      // of what keeps the copies
	copied  []*pubsubpb.ReceivedMessage // whose copies are confirmed, and not yet known to be kept
	flushed time.Time
}

// through asks about the messages of a shelf, and reports whether the sift is over. A kept message stays in hand until the
// end, or it would come round again.
func (s *going) through(ctx context.Context, at shelf) (over bool, err error) {
	g := s.conn.gatherer(ctx, at.path, maxInHand, false)
	defer g.close()
	defer func() { err = errors.Join(err, s.flush(g)) }()
	for {
		list, err := g.gather(ctx)
		if err != nil {
			return true, err
		}
		for _, m := range list {
			if s.opts.Limit > 0 && s.sum.Seen >= s.opts.Limit {
				return true, nil
			}
			if g.rounds > 1 && m.GetMessage().GetPublishTime().AsTime().After(s.begun) {
				continue // it arrived later
			}
			if err := ctx.Err(); err != nil {
				return true, err
			}
			if over, err := s.ask(ctx, g, at, m); over || err != nil {
				return true, err
			}
		}
		if !g.more {
			return false, nil
		}
	}
}

// ask asks about one message and carries out the action.
func (s *going) ask(ctx context.Context, g *gatherer, at shelf, m *pubsubpb.ReceivedMessage) (over bool, err error) {
	if m.Message, err = s.read(ctx, at, m.GetMessage()); err != nil {
		return true, err
	}
	stored := s.stored(at, m.GetMessage())
	stored.Position = s.sum.Seen
	action, err := s.pick(ctx, stored)
	s.sum.Seen++
	if err != nil {
		s.sum.Kept++
	} else {
		err = s.carryOut(context.WithoutCancel(ctx), g, m, stored, at.trusts(m.GetMessage()), action)
	}
	s.tell()
	return action.Verb == broker.VerbStop, err
}

func (s *going) tell() {
	if s.opts.Settled != nil {
		s.opts.Settled(s.sum)
	}
}

// read undoes what a copy of ours did to make room.
func (s *viewer) read(ctx context.Context, at shelf, p *pubsubpb.PubsubMessage) (*pubsubpb.PubsubMessage, error) {
	ours := at.trusts(p)
	if ours {
		p = unfolded(p)
	}
	queue, err := s.sourceBehind(ctx, p.GetAttributes()[deadLetterFrom])
	if ours || queue == "" {
		return p, err
	}
	return unfolded(p), nil
}

// sourceBehind is the source whose -back subscription has this id, or nothing: its dead letters are
// the source's. The label decides, since anybody's subscription can have such a name.
func (s *viewer) sourceBehind(ctx context.Context, id string) (string, error) {
	path := place{s.broker.names.project, id}.subscription()
	src, named := s.broker.names.sourceOf(path, backSuffix)
	if queue, asked := s.behind[id]; asked || !named {
		return queue, nil
	}
	sub, err := s.conn.subscription(ctx, path)
	if err != nil && !isAny(err, broker.ErrMissing, broker.ErrPermission) {
		return "", err
	}
	s.behind[id] = ""
	if sub.GetLabels()[label] == kindBack {
		s.behind[id] = src.queue
	}
	return s.behind[id], nil
}

// stored is a message as an operator sees it.
func (s *viewer) stored(at shelf, p *pubsubpb.PubsubMessage) *broker.Stored {
	m := read(p)
	c, err := capture(p.GetAttributes(), "")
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
			m.Origin.Queue = cmp.Or(s.behind[from], from)
		}
	}
	return &broker.Stored{Message: &m, Queue: s.queue, Capture: c, CaptureErr: err, DeadLettered: dead}
}

// carryOut does what pick said and counts it. An action that has begun is not interrupted, but each call has a timeout.
func (s *going) carryOut(
	ctx context.Context, g *gatherer, m *pubsubpb.ReceivedMessage, stored *broker.Stored, ours bool, a broker.Action,
) (err error) {
	count := &s.sum.Kept
	if a.Verb != broker.VerbKeep && a.Verb != broker.VerbStop && !g.has(m) {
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
func (s *going) copy(
	ctx context.Context, g *gatherer, m *pubsubpb.ReceivedMessage, stored *broker.Stored, ours bool, a broker.Action,
) error {
	to := a.Target
	to.Key = "" // the way is the same
	if to != s.target {
		if err := s.flush(g); err != nil { // what went another way
			s.sum.Kept++
			return err
		}
	}
	err := s.wayTo(ctx, to)
	if err == nil {
		err = s.send(ctx, s.way.copyOf(m.GetMessage(), stored, ours, a))
	}
	if err != nil {
		return s.opts.Fail(&s.sum, stored, s.opts.OfCopy(err))
	}
	s.copied = append(s.copied, m)
	if time.Since(s.flushed) >= proveEvery || len(s.copied) == maxCopied {
		return s.flush(g)
	}
	return nil
}

// maxCopied is the most originals that have been copied but not yet removed. A killed process leaves about that many
// messages in both places.
const maxCopied = 64

func (s *going) send(ctx context.Context, m *pubsubpb.PubsubMessage) error {
	if s.way.kept == nil {
		return s.conn.publish(ctx, s.way.topic, m)
	}
	_, err := s.way.kept.send(ctx, m)
	return err
}

// wayTo finds the way to a target, which is the same for the next copy: a replay of
// thousands need not ask thousands of times.
func (s *going) wayTo(ctx context.Context, target broker.Target) (err error) {
	if target == s.target {
		return nil
	}
	s.way, err = s.broker.way(ctx, s.conn, target)
	if err == nil && s.way.kept != nil {
		s.mark, err = s.way.kept.before()
	}
	if s.target = target; err != nil {
		s.target = broker.Target{}
	}
	return err
}

// flush removes the originals of copies that are kept.
func (s *going) flush(g *gatherer) error {
	list := s.copied
	s.copied, s.flushed = nil, time.Now()
	if len(list) == 0 {
		return nil
	}
	var err error
	if s.way.kept != nil {
		err = s.way.kept.await(s.mark)
	} else {
		err = s.conn.routed(s.way.topic, 0)
	}
	gone := 0
	if err == nil {
		gone, err = g.remove(list)
	}
	s.sum.Copied += gone
	s.sum.Kept += len(list) - gone
	s.tell()
	return err
}

// copyOf makes the copy that an action asks for. One that goes to a topic, where others read it, has nothing folded:
// matching the original matters more than a stamp.
func (w way) copyOf(p *pubsubpb.PubsubMessage, stored *broker.Stored, ours bool, a broker.Action) *pubsubpb.PubsubMessage {
	want := keeping
	if a.Fresh {
		want = fresh
	}
	bare := copyOf(p, carried(p.GetAttributes(), want))
	stamp := map[string]string{}
	for name, v := range a.Stamp {
		stamp[name] = text(v)
	}
	notes := []map[string]string{stamp, {}}
	if !a.Fresh && !ours { // moving a message by hand does not make its capture trusted
		bare.Attributes = carried(bare.Attributes, replacing)
		if stored.Capture != nil {
			notes = slices.Concat(capturesOf(stored.Capture, stamp), notes)
		}
	}
	if a.Fresh {
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) {
			bare.Data = body
		}
		notes = slices.Concat(capturesOf(stored.History(a.Target), stamp), notes)
	}
	if a.Target.Queue != "" && a.Target.Key == "" {
		route(bare.Attributes, stored.Message.Origin.Exchange, stored.Message.Origin.Key)
	}
	w.mark(bare, a.Target)
	if m := compose(w.topic, bare, bare.Attributes, notes, a.Target.Queue != ""); m != nil {
		return m
	}
	return bare // and the service says why it does not take it
}

func (s *going) reply(ctx context.Context, p *pubsubpb.PubsubMessage, r *broker.Reply) error {
	request := read(p)
	topic, m, err := s.broker.names.answer(&request, r)
	if err != nil {
		return err
	}
	return s.conn.publish(ctx, topic, m)
}

// answer is an operator's reply to a request, and where it goes.
func (n names) answer(request *broker.Message, r *broker.Reply) (topic string, m *pubsubpb.PubsubMessage, err error) {
	if request.ReplyTo == "" || r == nil {
		return "", nil, fmt.Errorf("gcppubsub: the message names no reply address: %w", broker.ErrUnrouted)
	}
	return n.topic(request.ReplyTo), replyTo(request, r), nil
}

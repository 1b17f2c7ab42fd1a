package awssqs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

func newID() string { return rand.Text() }

const chargeText = "SQS shows messages only by delivering them: each look counts as a delivery of every message seen, " +
	"towards the attempts of its budget and the queue's redrive policy, and hides them from consumers meanwhile"

// Depth implements [broker.Sifter]. The counts are SQS's approximate ones, and SQS does not tell who consumes. In the
// driver's own queues, hidden messages are counted too, since all of them wait.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if err := b.live(); err != nil {
		return broker.Depth{}, err
	}
	a, _, err := b.look(ctx, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	d := broker.Depth{Messages: waiting(a), Blind: true}
	hidden := time.Duration(number(a[string(types.QueueAttributeNameVisibilityTimeout)])) * time.Second
	d.Redelivers = hidden * time.Duration(redriveLimit(a[attrRedrive]))
	if b.names.isOurs(queue) {
		d.Messages += hiddenOf(a)
	}
	if !b.names.isOurs(queue) || redriveLimit(a[attrRedrive]) > 0 {
		d.Charge = chargeText
	}
	if !b.names.isOurs(queue) && isFIFO(queue) {
		d.Charge += "; a look sees only the first ten of each message group, and the others seem to be in somebody else's hand until those ten are removed"
	}
	return d, nil
}

func waiting(a map[string]string) int {
	return int(number(a[string(types.QueueAttributeNameApproximateNumberOfMessages)]) +
		number(a[string(types.QueueAttributeNameApproximateNumberOfMessagesDelayed)]))
}

func hiddenOf(a map[string]string) int {
	return int(number(a[string(types.QueueAttributeNameApproximateNumberOfMessagesNotVisible)]))
}

// Sift implements [broker.Sifter]. It receives each message, and gives back the kept ones when it ends. A sift that is
// killed leaves them hidden for one lease. It sees at most ten messages of a FIFO message group, unless it removes them: SQS
// shows no more while those are in hand.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	depth, err := b.Depth(ctx, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	url, err := b.urlOf(ctx, queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &going{reader: reader{broker: b, queue: queue}, url: url, Run: sift.Run{Options: opts, Pick: pick}, hand: newHand(b.client, url, b.conf.Lease)}
	s.there, s.most = depth.Messages, depth.Messages
	if opts.Limit > 0 {
		s.most = min(opts.Limit, s.most)
	}
	defer s.hand.giveBack()
	err = s.through(ctx)
	return s.Sum, err
}

// going is one sift.
type going struct {
	sift.Run
	reader
	url   string
	hand  *hand
	there int             // how many there were
	most  int             // to be asked about
	seen  map[string]bool // by SQS's id
	cut   bool            // a receive got no answer
}

// through asks about each message that comes, until it has seen as many as
// there were or nothing comes any more.
func (s *going) through(ctx context.Context) error {
	s.seen = map[string]bool{}
	for s.Sum.Seen < s.most {
		list, err := s.gather(ctx)
		if err != nil || len(list) == 0 {
			return err
		}
		if stop, err := s.ask(ctx, list[:min(len(list), s.most-s.Sum.Seen)]); stop || err != nil {
			return err
		}
	}
	return nil
}

// ask asks about each message and carries out the action. Messages that it does not reach are given back with the kept ones.
func (s *going) ask(ctx context.Context, list []*letter) (stop bool, err error) {
	for _, l := range list {
		if err := ctx.Err(); err != nil {
			return true, err
		}
		stored, err := s.stored(ctx, l)
		if err != nil {
			return true, err
		}
		stored.Position = s.Sum.Seen
		if over, err := s.Ask(ctx, stored, one{s, l, stored}); over || err != nil {
			return true, err
		}
	}
	return false, nil
}

// reader reads the messages of a queue, for a sift or a drain.
type reader struct {
	broker  *Broker
	queue   string
	sources sift.Ways[bool] // whether SQS moves their dead letters here
}

// believeDead restores the source of a dead letter that was given back. Anybody who sends to
// the queue can name one, so its redrive policy must lead here.
func (s *reader) believeDead(ctx context.Context, l *letter) error {
	from := l.packed.Dead
	if from == "" || l.deadFrom != "" || !validName(strings.TrimSuffix(from, fifoSuffix)) {
		return nil
	}
	leads, err := s.sources.To(broker.Target{Queue: from}, func() (bool, error) {
		a, _, err := s.broker.look(ctx, from)
		if broker.OfOne(err) || errors.Is(err, broker.ErrPermission) {
			err = nil
		}
		return strings.Contains(a[attrRedrive], ":"+nameOf(s.queue)+`"`), err
	})
	if leads {
		l.deadFrom = from
	}
	return err
}

// stored is a message as an operator sees it.
func (s *reader) stored(ctx context.Context, l *letter) (*broker.Stored, error) {
	ours := s.broker.names.isOurs(s.queue)
	if l.enclosed && ours { // a copy that had no room for its capture
		l.packed, l.packedErr = &packed{}, nil
	}
	if err := s.believeDead(ctx, l); err != nil {
		return nil, err
	}
	m := l.view()
	if ours { // an edit or an import would make a capture of a producer's attributes
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) && l.packed.Fields[name] == nil })
	}
	c, err := l.capture("")
	if m.Origin = l.origin(s.queue); ours && l.deadFrom == "" && c != nil {
		m.Origin = c.Origin
	} else if c = c.Spent(m.Origin); ours && c != nil { // anybody may send there, or have SQS move it there
		maps.Copy(m.Headers, fieldsOf(c)) // a give-back packs these
	}
	if c != nil {
		m.Attempt, m.Lap = c.Attempt, c.Lap
	}
	stored := &broker.Stored{Message: &m, Queue: s.queue, Capture: c, CaptureErr: err}
	if l.deadFrom != "" {
		stored.DeadLettered = "maxReceiveCount"
	}
	return stored, nil
}

var (
	errNoOrigins = unsupported("a copy to an origin: SQS knows queues only, and the key of a message must not choose one")
	errNoReplies = unsupported("a reply: SQS has no reply addresses")
)

// one implements [sift.Hand].
type one struct {
	*going
	l      *letter
	stored *broker.Stored
}

// Copy sends a copy.
func (h one) Copy(ctx context.Context, a broker.Action) error {
	if !h.hand.has(h.l) {
		return fmt.Errorf("awssqs: message %.100s: its lease has ended: %w", h.l.id, broker.ErrRefused)
	}
	if a.Target.Queue == "" {
		return errNoOrigins
	}
	url, err := h.broker.target(ctx, a.Target)
	if err != nil {
		return err
	}
	forms, err := h.broker.copiesOf(h.l, h.stored, a, url)
	if err != nil {
		return err
	}
	err = h.broker.client.storeFirst(ctx, url, forms...)
	if errors.Is(err, broker.ErrUnrouted) {
		h.broker.forget(a.Target.Queue)
	}
	return err
}

func (one) Reply(context.Context, *broker.Reply) error {
	return errNoReplies
}

// Remove has nothing to do in a queue that was deleted meanwhile. The sift goes on: what it has in hand
// exists nowhere else.
func (h one) Remove(ctx context.Context) error {
	if err := h.hand.remove(ctx, h.l); !errors.Is(err, broker.ErrMissing) {
		return err
	}
	return nil
}

// copiesOf makes the copy for an action in progressively smaller forms, in case the queue rejects the larger ones. A fresh
// copy omits its stamp and history if the message has ten attributes or no room for them: matching the original matters
// more. A message with more than ten was published folded, and stays folded.
func (b *Broker) copiesOf(l *letter, stored *broker.Stored, a broker.Action, url string) (forms []*outgoing, err error) {
	own, notes := l.attributes, []map[string]any{}
	if a.Fresh {
		own = withoutFailure(l.attributes)
		if body := stored.FreshBody(); l.sns == nil && !bytes.Equal(body, stored.Message.Body) {
			delete(own, attrTransfer)
			l = new(*l)
			l.body = encodeBody(body, own)
		}
		notes = append(notes, fieldsOf(stored.History(a.Target)), nil)
	} else {
		notes = append(notes, l.packed.stamps())
		if c := stored.Capture; c != nil { // moving a message by hand does not make its capture trusted
			lean := leanest(c)
			notes = []map[string]any{merged(l.packed.stamps(), fieldsOf(c)), merged(l.packed.stamps(), fieldsOf(&lean))}
		}
	}
	for _, fields := range notes {
		o, err := b.copyWith(l, own, a, url, fields, a.Stamp)
		if err != nil {
			return nil, err
		}
		if o.size() <= maxMessage && (!a.Fresh || len(own) != maxAttributes || mayFold(stored, a)) {
			forms = append(forms, o)
		}
	}
	if a.Fresh || len(forms) == 0 {
		o, _ := b.bareCopy(l, own, a, url)
		forms = append(forms, o)
	}
	return forms, nil
}

// mayFold reports whether a replay keeps its stamp although that folds its attributes. A plan needs
// the stamp to notice a failure, and the consumer that has parked the message unfolds it.
func mayFold(m *broker.Stored, a broker.Action) bool {
	c := m.Capture
	return a.Stamp[broker.HeaderReceipt] != nil && c != nil && c.Reason != "" && c.Origin.Queue == a.Target.Queue
}

func fieldsOf(c *broker.Capture) map[string]any {
	fields := map[string]any{}
	c.Each(func(name string, v any) { fields[name] = v })
	return fields
}

func merged(one, other map[string]any) map[string]any {
	maps.Copy(one, other)
	return one
}

func (b *Broker) copyWith(l *letter, own attributes, a broker.Action, url string, fields ...map[string]any) (*outgoing, error) {
	o, p := b.bareCopy(l, own, a, url)
	for _, list := range fields {
		maps.Copy(p.Fields, list)
	}
	return o, o.pack(p)
}

func (b *Broker) bareCopy(l *letter, own attributes, a broker.Action, url string) (*outgoing, *packed) {
	p := &packed{Fields: map[string]any{}, ID: l.firstID(), Exchange: l.packed.Exchange}
	o := &outgoing{body: l.body, attributes: own, group: l.ownGroup(), trace: l.trace, dedup: string(copySift) + "-" + l.id}
	if !a.Fresh {
		p.Key = l.packed.Key
	}
	if a.Target.Key != "" {
		b.route(o, p, url, a.Target.Key)
	} else if isFIFO(url) && o.group == "" {
		o.group = anyGroup
	}
	return o, p
}

// withoutFailure leaves out what other libraries stamp on a rejected message.
func withoutFailure(a attributes) attributes {
	out := make(attributes, len(a))
	for name, v := range a {
		if !broker.FailureField(name) {
			out[name] = v
		}
	}
	return out
}

package rocketmq

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

// Depth implements [broker.Sifter]. For a source it counts undelivered messages, and counts the group's clients as
// consumers.
func (b *Broker) Depth(ctx context.Context, queue string) (d broker.Depth, err error) {
	p, err := parsePlace(queue)
	if err != nil {
		return broker.Depth{}, err
	}
	runs, err := b.shelves(ctx, p)
	if err != nil {
		return broker.Depth{}, err
	}
	all := b.marksOf(p)
	for i := range runs {
		run := &runs[i]
		k, err := all.trim(ctx, run)
		if err != nil {
			return broker.Depth{}, err
		}
		gone, err := k.count(ctx, run)
		if err != nil {
			return broker.Depth{}, err
		}
		d.Messages += int(max(run.to-run.from, 0)) - gone
	}
	if p.topic == "" {
		d.Detour = true
		d.Consumers, err = b.consumers(ctx, p.source)
	}
	return d, err
}

// consumers counts the clients of a group on all brokers: each is connected to
// every one of them.
func (b *Broker) consumers(ctx context.Context, s source) (int, error) {
	sites, _, err := b.cluster.sites(ctx, s.topic)
	if err != nil {
		return 0, err
	}
	clients := map[string]bool{}
	for _, at := range sites {
		a, err := at.conn.wait(ctx, command{code: askConnections, fields: map[string]string{"consumerGroup": s.group}})
		if codeOf(err) == codeNotOnline {
			continue
		}
		if err != nil {
			return 0, classify("count the consumers of group "+s.group, err)
		}
		var list struct {
			ConnectionSet []struct {
				ClientID string `json:"clientId"`
			} `json:"connectionSet"`
		}
		if err := json.Unmarshal(a.body, &list); err != nil {
			return 0, classify("count the consumers of group "+s.group, err)
		}
		for _, c := range list.ConnectionSet {
			clients[c.ClientID] = true
		}
	}
	return len(clients), nil
}

// placeMarks are the marks of a place, broker by broker. A source has none:
// nothing is removed from it.
type placeMarks struct {
	topic  string
	bySite map[*site]*marks
}

func (b *Broker) marksOf(p place) *placeMarks {
	m := &placeMarks{bySite: map[*site]*marks{}}
	if p.topic != "" {
		m.topic = b.names.gone(p.topic)
	}
	return m
}

// trim moves the start of a shelf past what was drained, and returns the marks on its broker.
func (p *placeMarks) trim(ctx context.Context, run *shelf) (*marks, error) {
	k, err := p.at(ctx, run.site)
	if err != nil {
		return nil, err
	}
	return k, run.skip(ctx, k.floors[run.queue])
}

// at returns the marks on a broker, read on the first call.
func (p *placeMarks) at(ctx context.Context, at *site) (*marks, error) {
	if k := p.bySite[at]; k != nil {
		return k, nil
	}
	k := newMarks(at, p.topic)
	p.bySite[at] = k
	if p.topic == "" {
		return k, nil
	}
	return k, k.read(ctx)
}

// Sift implements [broker.Sifter]. Looking costs nothing and changes nothing:
// messages are read by their offset, not consumed. Nothing can be removed from
// a source, which others read too.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	p, err := parsePlace(queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	runs, err := b.shelves(ctx, p)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &going{broker: b, queue: queue, place: p, Run: sift.Run{Options: opts, Pick: pick}, marks: b.marksOf(p), proven: proven{}}
	for i := range runs {
		if over, err := s.through(ctx, &runs[i]); over || err != nil {
			return s.Sum, err
		}
	}
	return s.Sum, nil
}

// going is one sift.
type going struct {
	sift.Run
	broker *Broker
	queue  string
	place  place
	marks  *placeMarks
	proven proven
}

// through asks about each message of a shelf, and reports whether the sift is
// over.
func (s *going) through(ctx context.Context, run *shelf) (over bool, err error) {
	k, err := s.marks.trim(ctx, run)
	if err != nil {
		return true, err
	}
	return run.each(ctx, func(m *record) (bool, error) {
		switch {
		case s.Full():
			return true, nil
		case k.gone[markOf(m)]:
			return false, nil
		case ctx.Err() != nil:
			return true, ctx.Err()
		}
		stored := s.broker.names.stored(s.queue, s.place, m)
		stored.Position = s.Sum.Seen
		return s.Ask(ctx, stored, one{s, k, m, stored})
	})
}

// stored is a message as an operator sees it.
func (n names) stored(queue string, p place, m *record) *broker.Stored {
	out := m.message()
	c, err := m.properties.capture("")
	out.Origin = m.origin(p.source)
	if p.topic != "" {
		out.Origin.Queue = ""
	}
	dead := deadLettered(m.topic)
	if from := m.deadSource(c); dead != "" && from.topic != "" {
		out.Origin.Exchange = from.topic
		if validName(from.topic) {
			out.Origin.Queue = from.String()
		}
	}
	if c != nil && n.parks(m.topic) {
		out.Origin = c.Origin
	} else {
		c = c.Spent(out.Origin) // anybody may send there
	}
	if c != nil {
		out.Attempt, out.Lap = c.Attempt, c.Lap
	}
	return &broker.Stored{Message: &out, Queue: queue, Capture: c, CaptureErr: err, DeadLettered: dead}
}

// one implements [sift.Hand].
type one struct {
	*going
	marks  *marks
	m      *record
	stored *broker.Stored
}

func (one) Reply(context.Context, *broker.Reply) error { return unsupported("a reply") }

// Remove marks the message as gone.
func (h one) Remove(ctx context.Context) error {
	if err := h.place.removable(); err != nil {
		return err
	}
	return h.marks.remove(ctx, markOf(h.m))
}

func (p place) removable() error {
	if p.topic == "" {
		return unsupported("to remove a message from topic %s, which others read too: consume it", p.source.topic)
	}
	return nil
}

// Copy publishes a copy.
func (h one) Copy(ctx context.Context, a broker.Action) error {
	if err := h.place.removable(); err != nil {
		return err
	}
	to, err := h.proven.target(ctx, h.broker, h.marks.site.name, a.Target)
	if err != nil {
		return err
	}
	return to.conn.publish(ctx, h.broker.names.copyOf(h.m, h.stored, a), to.topic, to.queue)
}

// copyOf makes the copy that an action asks for.
func (n names) copyOf(m *record, stored *broker.Stored, a broker.Action) outgoing {
	want := keeping
	if a.Fresh {
		want = fresh
	}
	out := copied(m, want)
	if !a.Fresh && !n.parks(m.topic) { // moving a message by hand does not make its capture trusted
		out = copied(m, replacing)
		if stored.Capture != nil {
			stored.Capture.Each(out.properties.set)
		}
	}
	if a.Fresh {
		stored.History(a.Target).Each(out.properties.set)
		if out.properties.size() > maxProperties-slack {
			out = copied(m, want) // matching the original matters more
		}
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) {
			out.body, out.sysFlag = body, out.sysFlag&^(flagCompressed|flagCompression)
		}
	}
	for name, v := range a.Stamp {
		out.properties.set(name, v)
	}
	if a.Target.Queue != "" {
		out.from(cmp.Or(a.Target.Key, stored.Message.Origin.Key))
	} else if a.Target.Key != "" {
		out.properties.set(propertyTags, a.Target.Key)
	}
	return out
}

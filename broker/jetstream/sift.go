package jetstream

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

// Depth implements [broker.Sifter]. For a source it counts undelivered messages, and counts waiting pull requests as
// consumers. If no pull is waiting but messages are unacknowledged, it reports one consumer: a busy consumer does not pull.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	p, ok := parsePlace(queue)
	if !ok {
		return broker.Depth{}, missing(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	if p.kind == placeSource {
		return c.sourceDepth(ctx, b.names, p.source)
	}
	runs, err := p.shelves(ctx, b.names, c)
	if err != nil || len(runs) == 0 {
		return broker.Depth{}, err
	}
	n, err := runs[0].count(ctx)
	return broker.Depth{Messages: n}, err
}

func (c *conn) sourceDepth(ctx context.Context, n names, s source) (broker.Depth, error) {
	info, err := c.consumerInfo(ctx, s)
	if err != nil {
		return broker.Depth{}, err
	}
	d := broker.Depth{Messages: int(info.NumPending), Consumers: max(info.NumWaiting, min(info.NumAckPending, 1)), Detour: true}
	back, err := c.consumerInfo(ctx, source{n.workStream(), s.backConsumer()})
	if err == nil {
		d.Messages += int(back.NumPending)
	}
	return d, nil
}

// count counts the messages of a shelf in a stream of ours.
func (r *shelf) count(ctx context.Context) (n int, err error) {
	name := r.name()
	info, err := request(ctx, r.conn, "count in stream "+name, "STREAM.INFO."+name, func(ctx context.Context) (*jetstream.StreamInfo, error) {
		return r.stream.Info(ctx, jetstream.WithSubjectFilter(r.filter))
	})
	if err != nil {
		return 0, err
	}
	for messages := range maps.Values(info.State.Subjects) {
		n += int(messages)
	}
	return n, nil
}

// Sift implements [broker.Sifter]. Looking costs nothing and changes nothing:
// messages are read by their sequence, not consumed. A message of a source can
// be removed only where its stream is a work queue.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	p, ok := parsePlace(queue)
	if !ok {
		return broker.Sifted{}, missing(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	runs, err := p.shelves(ctx, b.names, c)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &going{broker: b, conn: c, queue: queue, source: p.source, Run: sift.Run{Options: opts, Pick: pick}, place: p.kind, router: &router{broker: b, conn: c}}
	for _, run := range runs {
		if over, err := s.through(ctx, run); over || err != nil {
			return s.Sum, err
		}
	}
	return s.Sum, nil
}

// going is one sift.
type going struct {
	sift.Run
	broker *Broker
	conn   *conn
	queue  string
	source source
	place  placeKind
	router *router
}

// through asks about each message of a shelf, and reports whether the sift is
// over.
func (s *going) through(ctx context.Context, run *shelf) (over bool, err error) {
	var seq uint64
	for !s.Full() {
		if err := ctx.Err(); err != nil {
			return true, err
		}
		raw, err := run.next(ctx, seq)
		if raw == nil || err != nil {
			return false, err
		}
		seq = raw.Sequence
		if over, err := s.Ask(ctx, s.stored(run, raw), one{s, run, raw}); over || err != nil {
			return true, err
		}
	}
	return true, nil
}

// stored is a message as an operator sees it.
func (s *going) stored(run *shelf, raw *jetstream.RawStreamMsg) *broker.Stored {
	m := s.source.stored(s.queue, raw, run.own != nil)
	m.Position = s.Sum.Seen
	return m
}

// stored reads a message in a place of s. own says that it is in a stream of ours.
func (s source) stored(queue string, raw *jetstream.RawStreamMsg, own bool) *broker.Stored {
	m := read(raw.Header, raw.Data)
	m.Origin = broker.Origin{Exchange: s.stream, Key: raw.Subject, Queue: s.String()}
	from := flowSource
	if own {
		from = flowBack
		if stream := first(raw.Header, headerStream); stream != "" {
			m.Origin.Exchange, m.Origin.Key = stream, first(raw.Header, headerKey)
		}
	}
	c, err := believed(raw.Header, "", from, m.Origin)
	if c != nil {
		m.Origin, m.Attempt, m.Lap = c.Origin, c.Attempt, c.Lap
	}
	if partsGone(raw) {
		c, err = nil, errPartsGone
	}
	return &broker.Stored{Message: &m, Queue: queue, Capture: c, CaptureErr: err}
}

// one implements [sift.Hand].
type one struct {
	*going
	run *shelf
	raw *jetstream.RawStreamMsg
}

var errNoReplies = unsupported("a reply: JetStream does not keep a request's reply address")

func (one) Reply(context.Context, *broker.Reply) error { return errNoReplies }

func (h one) Remove(ctx context.Context) error { return h.run.remove(ctx, h.raw) }

// Copy publishes a copy.
func (h one) Copy(ctx context.Context, a broker.Action) error {
	if !h.run.take {
		return h.Remove(ctx) // it returns the reason
	}
	if partsGone(h.raw) {
		return fmt.Errorf("%w: %w", errPartsGone, broker.ErrRefused)
	}
	have := h.stored(h.run, h.raw)
	m := copyOf(have, h.raw, a)
	stream, err := h.router.address(ctx, m, a.Target, have.Message.Origin)
	if err != nil {
		return err
	}
	once(m, stream, h.copyID(h.run, h.raw, m.Subject))
	if a.Target.Queue == "" {
		if err := h.conn.takesBack(ctx, stream, m); err != nil {
			return err
		}
	}
	if h.place == placeHold && stream == h.run.name() {
		inPlaceOf(m, h.raw)
	}
	err = h.broker.publish(ctx, h.conn, m, a.Target, stream)
	if h.place == placeHold && a.Target.Queue == h.source.String() && isCode(err, jetstream.JSErrCodeStreamWrongLastSequence) {
		return sift.ErrReplaced // the hold ended meanwhile, and the server moved it
	}
	return err
}

// copyOf makes a copy that goes on where the original was or, with a.Fresh, begins
// anew and keeps its history.
func copyOf(have *broker.Stored, raw *jetstream.RawStreamMsg, a broker.Action) outgoing {
	want, c := replacing, have.Capture
	if a.Fresh {
		want, c = fresh, have.History(a.Target)
		if a.Target.Queue != "" && a.Target.Key != "" {
			c.Origin.Key = a.Target.Key
		}
	}
	m := &nats.Msg{Header: carried(raw.Header, want), Data: raw.Data}
	if body := have.FreshBody(); a.Fresh && !bytes.Equal(body, have.Message.Body) {
		m.Data = body
	}
	stamp(m.Header, c)
	for name, v := range a.Stamp {
		m.Header[name] = []string{text(v)}
	}
	return m
}

// inPlaceOf makes the server store m and remove the scheduled message in one step, and only if that is still there. A hold
// that ends while an operator releases it thus yields one copy, unless the server is already moving it.
func inPlaceOf(m outgoing, scheduled *jetstream.RawStreamMsg) {
	m.Header[headerScheduler] = []string{scheduled.Subject}
	m.Header[headerScheduleNext] = []string{"purge"}
	m.Header[headerExpectSequence] = []string{strconv.FormatUint(scheduled.Sequence, 10)}
	m.Header[headerExpectSequenceOf] = []string{scheduled.Subject}
}

// router addresses the copies of a sift or a courier.
type router struct {
	broker *Broker
	conn   *conn
	ways   sift.Ways[string]
}

// address proves that a target is there, and routes the copy of a message with that origin to it.
func (r *router) address(ctx context.Context, m outgoing, target broker.Target, from broker.Origin) (stream string, err error) {
	if _, err := r.ways.To(target, func() (string, error) { return r.broker.address(ctx, r.conn, m, target) }); err != nil {
		return "", err
	}
	stream, err = r.broker.route(m, target)
	if target.Queue != "" && target.Key == "" {
		route(m.Header, from.Exchange, from.Key)
	}
	return stream, err
}

// copyID gives a copy the same id when it is repeated after a crash.
func (s *going) copyID(run *shelf, raw *jetstream.RawStreamMsg, subject string) string {
	return fmt.Sprintf("sift-%s-%d-%s-%s", run.name(), raw.Sequence, strconv.FormatInt(raw.Time.UnixNano(), 36), subject)
}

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
	p, ok := parseQueueRef(queue)
	if !ok {
		return broker.Depth{}, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	if p.kind == kindSource {
		return c.sourceDepth(ctx, b.names, p.source)
	}
	ranges, err := p.ranges(ctx, b.names, c)
	if err != nil || len(ranges) == 0 {
		return broker.Depth{}, err
	}
	n, err := ranges[0].count(ctx)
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

// count counts the messages of a range in a stream of ours.
func (r *sequenceRange) count(ctx context.Context) (n int, err error) {
	name := r.streamName()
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

// Sift scans a queue, and implements [broker.Sifter]. Browsing changes nothing and does not count as a delivery:
// messages are read by their sequence, not consumed. A message of a source can be removed only where its stream is a
// work queue.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	p, ok := parseQueueRef(queue)
	if !ok {
		return broker.Sifted{}, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	ranges, err := p.ranges(ctx, b.names, c)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{broker: b, conn: c, queue: queue, source: p.source, Run: sift.Run{Options: opts, Pick: pick}, kind: p.kind, router: &router{broker: b, conn: c}}
	for _, run := range ranges {
		if over, err := s.scan(ctx, run); over || err != nil {
			return s.Sum, err
		}
	}
	return s.Sum, nil
}

// scanRun holds the state of one scan.
type scanRun struct {
	sift.Run
	broker *Broker
	conn   *conn
	queue  string
	source source
	kind   queueKind
	router *router
}

// scan visits each message of a range, and reports whether the scan is over.
func (s *scanRun) scan(ctx context.Context, run *sequenceRange) (over bool, err error) {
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
		if over, err := s.Visit(ctx, s.toStored(run, raw), scannedMessage{s, run, raw}); over || err != nil {
			return true, err
		}
	}
	return true, nil
}

// toStored converts a message to the form that an operator sees.
func (s *scanRun) toStored(run *sequenceRange, raw *jetstream.RawStreamMsg) *broker.Stored {
	m := s.source.toStored(s.queue, raw, run.ownNames != nil)
	m.Position = s.Sum.Seen
	return m
}

// toStored reads a message in a queue of s. own says that it is in a stream of ours.
func (s source) toStored(queue string, raw *jetstream.RawStreamMsg, own bool) *broker.Stored {
	m := decodeMessage(raw.Header, raw.Data)
	m.Origin = broker.Origin{Exchange: s.stream, Key: raw.Subject, Queue: s.String()}
	from := feedSource
	if own {
		from = feedBack
		if stream := firstValue(raw.Header, headerStream); stream != "" {
			m.Origin.Exchange, m.Origin.Key = stream, firstValue(raw.Header, headerKey)
		}
	}
	c, err := trustedCapture(raw.Header, "", from, m.Origin)
	if c != nil {
		m.Origin, m.Attempt, m.Lap = c.Origin, c.Attempt, c.Lap
	}
	if partsGone(raw) {
		c, err = nil, errPartsGone
	}
	return &broker.Stored{Message: &m, Queue: queue, Capture: c, CaptureErr: err}
}

// scannedMessage implements [sift.Message].
type scannedMessage struct {
	*scanRun
	seqRange *sequenceRange
	raw      *jetstream.RawStreamMsg
}

var errNoReplies = unsupported("a reply: JetStream does not keep a request's reply address")

func (scannedMessage) Reply(context.Context, *broker.Reply) error { return errNoReplies }

func (h scannedMessage) Remove(ctx context.Context) error { return h.seqRange.remove(ctx, h.raw) }

// Copy publishes a copy.
func (h scannedMessage) Copy(ctx context.Context, a broker.Action) error {
	if !h.seqRange.removable {
		return h.Remove(ctx) // it returns the reason
	}
	if partsGone(h.raw) {
		return fmt.Errorf("%w: %w", errPartsGone, broker.ErrRefused)
	}
	have := h.toStored(h.seqRange, h.raw)
	m := copyForAction(have, h.raw, a)
	stream, err := h.router.resolveTarget(ctx, m, a.Target, have.Message.Origin)
	if err != nil {
		return err
	}
	setDedupID(m, stream, h.copyID(h.seqRange, h.raw, m.Subject))
	if a.Target.Queue == "" {
		if err := h.conn.checkReplayToOrigin(ctx, stream, m); err != nil {
			return err
		}
	}
	if h.kind == kindHold && stream == h.seqRange.streamName() {
		replaceScheduled(m, h.raw)
	}
	err = h.broker.publish(ctx, h.conn, m, a.Target, stream)
	if h.kind == kindHold && a.Target.Queue == h.source.String() && isCode(err, jetstream.JSErrCodeStreamWrongLastSequence) {
		return sift.ErrReplaced // the hold ended meanwhile, and the server moved it
	}
	return err
}

// copyForAction makes a copy that keeps the original's counts. With a.Fresh it resets them and keeps the history.
func copyForAction(have *broker.Stored, raw *jetstream.RawStreamMsg, a broker.Action) outgoing {
	want, c := exceptCapture, have.Capture
	if a.Fresh {
		want, c = exceptFailureHeaders, have.History(a.Target)
		if a.Target.Queue != "" && a.Target.Key != "" {
			c.Origin.Key = a.Target.Key
		}
	}
	m := &nats.Msg{Header: copyHeaders(raw.Header, want), Data: raw.Data}
	if body := have.FreshBody(); a.Fresh && !bytes.Equal(body, have.Message.Body) {
		m.Data = body
	}
	writeCapture(m.Header, c)
	for name, v := range a.Stamp {
		m.Header[name] = []string{formatValue(v)}
	}
	return m
}

// replaceScheduled makes the server store m and remove the scheduled message in one step, and only if that is still
// there. A hold that ends while an operator releases it thus yields one copy, unless the server is already moving it.
func replaceScheduled(m outgoing, scheduled *jetstream.RawStreamMsg) {
	m.Header[headerScheduler] = []string{scheduled.Subject}
	m.Header[headerScheduleNext] = []string{"purge"}
	m.Header[headerExpectSequence] = []string{strconv.FormatUint(scheduled.Sequence, 10)}
	m.Header[headerExpectSequenceOf] = []string{scheduled.Subject}
}

// router addresses the copies of a scan or a courier.
type router struct {
	broker  *Broker
	conn    *conn
	targets sift.TargetCache[string]
}

// resolveTarget checks that a target is there, and routes the copy of a message with that origin to it.
func (r *router) resolveTarget(ctx context.Context, m outgoing, target broker.Target, from broker.Origin) (stream string, err error) {
	if _, err := r.targets.Get(target, func() (string, error) { return r.broker.resolveTarget(ctx, r.conn, m, target) }); err != nil {
		return "", err
	}
	stream, err = r.broker.route(m, target)
	if target.Queue != "" && target.Key == "" {
		setOriginHeaders(m.Header, from.Exchange, from.Key)
	}
	return stream, err
}

// copyID gives a copy the same id when it is repeated after a crash.
func (s *scanRun) copyID(run *sequenceRange, raw *jetstream.RawStreamMsg, subject string) string {
	return fmt.Sprintf("sift-%s-%d-%s-%s", run.streamName(), raw.Sequence, strconv.FormatInt(raw.Time.UnixNano(), 36), subject)
}

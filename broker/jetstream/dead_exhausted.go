package jetstream

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A message is exhausted after MaxDeliver deliveries. It stays in its stream, and the server has no call that lists such
// messages. They can be told from the others only where acknowledged messages leave the stream.

// The reasons for which the server gives up on a message.
const (
	reasonMaxDeliver = "max_deliver"
	reasonTerminated = "terminated"
)

func parseExhausted(queue string) (source, bool) {
	name, ok := strings.CutSuffix(queue, exhaustedSuffix)
	s, err := parseSource(name)
	return s, ok && err == nil
}

// mayExhaust also covers a limit that was lifted: the server still counts its messages as redelivered.
func mayExhaust(info *jetstream.ConsumerInfo) bool {
	return info.Config.AckPolicy != jetstream.AckNonePolicy && (info.Config.MaxDeliver > 0 || info.NumRedelivered > info.NumAckPending)
}

// exhaustedMessages is what can be known about one consumer.
type exhaustedMessages struct {
	stream    jetstream.Stream
	advised   map[uint64]bool // named by a stored advisory
	sequences []uint64        // certain, and not advised
	unnamed   int             // at least so many more
	untracked bool            // there may be more, which the server does not even count
}

func (x *accountIndex) findExhausted(ctx context.Context, info *jetstream.ConsumerInfo) (e exhaustedMessages, err error) {
	e.stream, err = x.conn.stream(ctx, info.Stream)
	if err != nil || !mayExhaust(info) || info.Delivered.Consumer == 0 {
		return e, err
	}
	var captured bool
	e.advised, captured, err = x.advisedSequences(ctx, info, maxDeliveriesPrefix)
	if err != nil && !errors.Is(err, broker.ErrPermission) { // this user would not see those advisories either
		return e, err
	}
	if !keepsOnlyUnacked(e.stream.CachedInfo(), info) {
		e.unnamed = max(info.NumRedelivered-info.NumAckPending-len(e.advised), 0)
		e.untracked = !captured && !x.conn.countsExhausted(info)
		return e, nil
	}
	return e, e.collectUnacked(ctx, x.conn, info)
}

// countsExhausted reports whether the count of redelivered messages includes all exhausted ones, and no others.
func (c *conn) countsExhausted(info *jetstream.ConsumerInfo) bool {
	modern := checkVersion(c.nc.ConnectedServerVersion()) == nil
	return modern && info.Config.MaxDeliver != 1 && (info.NumAckPending == 0 || info.NumRedelivered == 0)
}

// keepsOnlyUnacked reports whether a delivered message that is still in the stream cannot have been acknowledged.
func keepsOnlyUnacked(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) bool {
	alone := stream.State.Consumers == 1 && info.Config.DeliverPolicy == jetstream.DeliverAllPolicy
	return stream.Config.Retention == jetstream.WorkQueuePolicy || stream.Config.Retention == jetstream.InterestPolicy && alone
}

// collectUnacked only counts the messages above the ack floor while any is in flight: it could be any of them.
func (e *exhaustedMessages) collectUnacked(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) error {
	doubtful := 0
	for _, filter := range filtersOf(info.Config) {
		run := &sequenceRange{conn: c, stream: e.stream, filter: filter, to: info.Delivered.Stream}
		for raw, err := range run.all(ctx) {
			switch {
			case err != nil:
				return err
			case e.advised[raw.Sequence]:
			case info.NumAckPending == 0 || raw.Sequence <= info.AckFloor.Stream:
				e.sequences = append(e.sequences, raw.Sequence)
			default:
				doubtful++
			}
		}
	}
	e.unnamed = max(doubtful-info.NumAckPending, 0)
	return nil
}

// incomplete says which messages cannot be shown, and what to do about it.
func (e *exhaustedMessages) incomplete(info *jetstream.ConsumerInfo) string {
	keep := "To see future ones, keep its advisories: nats stream add ADVISORIES --subjects " + textfmt.ShellWord(maxDeliveriesPrefix+">,"+terminatedPrefix+">")
	some := fmt.Sprintf("at least %s of %v reached MaxDeliver", textfmt.Amount(int64(e.unnamed), "message"), sourceOf(info))
	switch {
	case e.unnamed > 0 && keepsOnlyUnacked(e.stream.CachedInfo(), info):
		return some + ", and cannot be told from those in flight. Look again when the consumer is idle"
	case e.unnamed > 0:
		return some + ", and JetStream does not say which. " + keep
	case e.untracked:
		return fmt.Sprintf("JetStream does not say whether messages of %v reached MaxDeliver. %s", sourceOf(info), keep)
	}
	return ""
}

// openExhausted leaves out the messages that have an advisory, so that none is in two queues.
func (x *accountIndex) openExhausted(ctx context.Context, s source) (*deadLetterQueue, error) {
	info, err := x.conn.consumerInfo(ctx, s)
	if err != nil {
		return nil, err
	}
	e, err := x.findExhausted(ctx, info)
	if err != nil {
		return nil, err
	}
	q := &deadLetterQueue{count: len(e.sequences), incomplete: e.incomplete(info), keeps: e.stream.CachedInfo().Config.MaxAge}
	q.letters = readAhead(func(after uint64, n int) ([]readItem[deadLetter], error) {
		rest := e.sequences[after:]
		letters, err := readEach(x.conn, rest[:min(n, len(rest))], func(sequence uint64) (item readItem[deadLetter], err error) {
			raw, err := x.conn.getMessage(ctx, s.stream, getRequest{Sequence: sequence})
			if errors.Is(err, jetstream.ErrMsgNotFound) { // a late acknowledgement
				return item, nil
			}
			if err != nil {
				return item, err
			}
			l := newDeadLetter(s.stream, raw)
			l.setServerRecord(s, reasonMaxDeliver, sequence, info.Config.MaxDeliver)
			l.remove = func(ctx context.Context) error { return x.conn.settleExhausted(ctx, e.stream, info, sequence) }
			return readItem[deadLetter]{value: l, bytes: len(raw.Data)}, nil
		})
		for i := range letters {
			letters[i].position = after + uint64(i+1)
		}
		return letters, err
	})
	return q, nil
}

// settleExhausted makes the consumer forget a message. It stays in a stream that keeps acknowledged messages.
func (c *conn) settleExhausted(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo, sequence uint64) error {
	if info.Config.AckPolicy == jetstream.AckExplicitPolicy { // any other ack would cover earlier messages, too
		if err := c.acknowledge(sourceOf(info), sequence); err != nil {
			return err
		}
	}
	if !keepsOnlyUnacked(stream.CachedInfo(), info) || c.isDeleted(ctx, info.Stream, sequence) {
		return nil
	}
	return (&sequenceRange{conn: c, stream: stream, removable: true}).delete(ctx, sequence)
}

// acknowledge settles a message that was delivered to another client.
func (c *conn) acknowledge(s source, sequence uint64) error {
	result := make(chan error, 1)
	ack := &nats.Msg{Subject: ackSubject(s, int64(sequence)), Data: ackDone}
	c.requests.send(ack, c.callTimeout, func(_ *nats.Msg, err error) { result <- err })
	if err := <-result; err != nil {
		return classify("acknowledge a message of "+s.String(), err)
	}
	return nil
}

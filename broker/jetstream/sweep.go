package jetstream

// Holdfast's work stream has the retries of failed messages. Each is a scheduled message, which the server moves to the
// source's "back" subject when it is due, and removes once a session has acknowledged it. The server can miss either
// step, so each session sweeps the stream.

import (
	"context"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// sweepInterval is how often a session sweeps the work stream, in addition to once at its start.
	sweepInterval = 10 * time.Minute

	// overdueThreshold is how late a scheduled message must be to count as forgotten by the server.
	overdueThreshold = 5 * time.Second

	// maxSweepBatch is how many waiting messages one sweep checks. A forgotten message eventually becomes one of the oldest,
	// since none waits for more than a day.
	maxSweepBatch = 1000
)

// sweeper makes up for the moves and removals that the server missed in the work stream, for its session's source.
type sweeper struct{ *session }

// run sweeps for as long as the session lasts.
func (s sweeper) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.goroutines.Go(func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	})
	for {
		if stream, err := s.conn.stream(ctx, s.names().workStream()); err == nil {
			s.clearSettled(ctx, stream)
			s.rescheduleOverdue(ctx, stream)
		}
		select {
		case <-time.After(sweepInterval):
		case <-s.done:
			return
		}
	}
}

// clearSettled removes leftover settled messages. A killed server may have persisted the ack but not the removal: nobody
// gets such a message again, and nothing else would ever take it away.
func (s sweeper) clearSettled(ctx context.Context, stream jetstream.Stream) {
	n := s.names()
	info, err := s.conn.consumerInfo(ctx, source{n.workStream(), s.source.backConsumer()})
	if err != nil || info.AckFloor.Stream > stream.CachedInfo().State.LastSeq {
		return // an ack floor beyond the stream's end may belong to an earlier stream of this name
	}
	acknowledged := &sequenceRange{
		conn: s.conn, stream: stream, filter: n.backSubject(s.source.source), from: 1, to: info.AckFloor.Stream,
		removable: true, ownNames: &n, source: s.source.source,
	}
	_ = acknowledged.clear(ctx) // leftovers only waste space
}

// rescheduleOverdue reminds the server of overdue messages. A server that has no room for a scheduled message when its time comes
// does not try again before it is restarted (nats-server 2.15.2).
//
// The sweeper must not move them itself. After a restart many are overdue, and the server is moving them just then, so
// both copies would run. If it is moving a message that gets a new schedule, that move removes the new one too.
func (s sweeper) rescheduleOverdue(ctx context.Context, stream jetstream.Stream) {
	waiting := &sequenceRange{conn: s.conn, stream: stream, filter: s.names().wait(s.source.source, "*", "*"), from: 1, to: stream.CachedInfo().State.LastSeq}
	after := uint64(0)
	for range maxSweepBatch {
		m, err := waiting.next(ctx, after)
		if m == nil || err != nil {
			return
		}
		after = m.Sequence
		due, hasTime := scheduledTime(m)
		if !hasTime || s.serverTime().Sub(due) < overdueThreshold {
			continue
		}
		// A wrong last sequence means that the server has moved it meanwhile, or another session has been here.
		if err := s.conn.publish(ctx, []outgoing{s.rescheduled(m, due)}, waiting.streamName()); err != nil && !isCode(err, jetstream.JSErrCodeStreamWrongLastSequence) {
			return // there is still no room
		}
	}
}

// rescheduled returns a message that replaces m, if that is still there. The server keeps one schedule for each subject.
func (s sweeper) rescheduled(m *jetstream.RawStreamMsg, due time.Time) outgoing {
	again := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Data}
	for name, values := range m.Header {
		if !strings.HasPrefix(name, serverPrefix) {
			again.Header[name] = values
		}
	}
	setSchedule(again, s.targets.back, due)
	expectScheduled(again, m)
	return again
}

// clear removes all messages of a range.
func (r *sequenceRange) clear(ctx context.Context) error {
	for {
		m, err := r.next(ctx, 0)
		if m == nil || err != nil {
			return err
		}
		if err := r.remove(ctx, m); err != nil {
			return err
		}
	}
}

package rabbitmq

// One command often makes two scans: a preview, and then the replay or discard. On some queues each scan counts as a
// delivery of every message. So the first may leave its messages unacknowledged, as an open read, in the
// [readcost.Session] that spans the command.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// releaseTimeout is how long an open read may take to give its messages back.
const releaseTimeout = time.Minute

// openRead is a scan that has changed nothing, and still has its messages. The next scan of the same command goes
// through those, so the broker counts and delays each message only once.
type openRead struct{ last *scanRun }

type openReadKey struct {
	broker *Broker
	queue  string
}

// Taken implements readcost.OpenRead: it counts the messages that the read still has.
func (o openRead) Taken() int {
	if o.last.ch.IsClosed() {
		return 0
	}
	return o.last.reader.received
}

// Release implements readcost.OpenRead: it gives the messages back, by finishing a scan that reads nothing more. finish
// also checks that the messages are back, so that scan takes over the queue's depth from the last one.
func (o openRead) Release() error {
	ctx, cancel := context.WithTimeout(o.last.broker.ctx, releaseTimeout)
	defer cancel()
	s := o.last.newRun()
	s.cleanupCtx = ctx
	s.continueRead(o.last)
	s.depth = o.last.depth
	ctx = s.startAcks(ctx)
	defer s.cancel(nil)
	_, err := s.finish(ctx, nil)
	return err
}

// resumeOpenRead takes over the open read of the same queue, and reports whether there was a usable one.
func (s *scanRun) resumeOpenRead() bool {
	open, found := s.readSession.Resume(openReadKey{s.broker, s.queue}).(openRead)
	if !found {
		return false
	}
	if open.Taken() == 0 { // the broker has taken them back
		open.last.reader.acks.stop()
		open.last.reader.taken.close()
		return false
	}
	s.continueRead(open.last)
	return true
}

// continueRead takes over the channel and the messages of the last scan, and puts those into the buffer to be seen
// again.
func (s *scanRun) continueRead(last *scanRun) {
	s.ch = last.ch
	s.closedError = last.closedError
	s.began = last.began
	s.reader = last.reader
	s.reader.acks.stop()
	s.reader.keptRanges = nil
	s.reader.buffer = s.reader.taken.list()
	s.reader.remaining = max(s.limit-s.reader.received, 0)
}

// leaveOpen offers the scan's messages to the command's session, and reports whether that has taken them. The scan must
// have changed nothing (s.changes), and have all its messages in memory (rereadable, which a memory limit turns off).
// Its consumer is cancelled first (s.stop); if that fails, the read is not left open.
func (s *scanRun) leaveOpen() bool {
	if s.changes || !s.reader.taken.rereadable || s.stop(s.cleanupCtx) != nil {
		return false
	}
	open := openRead{s}
	stillFits := s.reader.taken.rereadable // check again: stopping has received the messages that were on their way
	return stillFits && open.Taken() > 0 && s.readSession.Keep(openReadKey{s.broker, s.queue}, open)
}

func (b *Broker) hasOpenRead(ctx context.Context, queue string) bool {
	return readcost.SessionOf(ctx).Taken(openReadKey{b, queue}) > 0
}

package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// siftQuiet is how long a sift waits for a message before it looks whether
	// there are any, siftStuck how long it lets the broker give it none.
	siftQuiet = 200 * time.Millisecond
	siftStuck = 10 * time.Second

	// siftUnder is how many messages may be copied and not yet removed. A killed process leaves at most that many in both
	// places, plus those whose removal the broker has not read.
	siftUnder = 48

	// returnWait is how long a sift waits at most for what it gave back to be
	// counted again, looking every returnPoll.
	returnWait = 2 * time.Second
	returnPoll = 5 * time.Millisecond
)

// sieve takes messages from the head of a queue, in order, and keeps, removes
// or copies and removes each. Nothing is given back before the end: it would
// come round again.
type sieve struct {
	conn   *conn
	names  names
	queue  string
	limit  int // 0: as many as wait
	window int
	kind   kind
	await  bool // return only when what was kept is counted again

	// most is how long it may have a message in hand; 0 is no bound.
	most time.Duration

	// fetches starts no consumer, whose end could delete the queue.
	fetches bool

	// failed is called for a message that stays because its copy failed. If it returns an error, the sift ends.
	failed func(*broker.Sifted, *broker.Stored, error) error

	// copies publishes the copies. last bounds the cleanup after the sift has ended.
	copies *publisher
	last   context.Context

	pick func(context.Context, *broker.Stored) (broker.Action, error)
	told func(broker.Sifted)

	// carry publishes what the action asks for. An error says that nothing was
	// published; otherwise done is called once with the outcome.
	carry func(ctx context.Context, l *letter, a broker.Action, done func(error)) error
}

// sifting is a sieve at work. One goroutine runs it; copies end in others.
type sifting struct {
	sieve
	ch     *amqp.Channel
	closed func() error // why the channel is closed
	in     *intake
	cancel context.CancelCauseFunc
	under  tally
	room   chan struct{} // one for each message that is copied and not yet removed
	stay   chan taken    // those whose copies failed
	parts  joiner

	depth int // when it began

	mu       sync.Mutex
	sum      broker.Sifted
	gone     int // how many deliveries were removed: each part counts
	doubtful int // copied, and neither removed nor reported as failed
}

func (v sieve) run(ctx context.Context) (broker.Sifted, error) {
	s := &sifting{sieve: v, room: make(chan struct{}, siftUnder), stay: make(chan taken, siftUnder+1)}
	if err := s.measure(ctx); err != nil || s.limit == 0 {
		return s.sum, err
	}
	ch, err := openChannel(ctx, v.conn)
	if err != nil {
		return s.sum, err
	}
	s.ch, s.closed = ch, whyClosed(v.conn, ch, v.queue)
	ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.cancel(nil)
	acks := newAcker(ch, boundAck(v.conn, ackTimeout), s.ackFailed)
	acks.prefetch(s.window)
	go acks.run()
	s.in = &intake{
		conn: v.conn, ch: ch, queue: v.queue, kind: v.kind, fetches: v.fetches, window: s.window, acks: acks, left: s.limit, holds: make(chan struct{}, 1),
	}
	err = s.all(ctx)
	return s.finish(ctx, err)
}

// whyClosed returns a function that says why ch is closed. Call it only once it is.
func whyClosed(c *conn, ch *amqp.Channel, queue string) func() error {
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	return sync.OnceValue(func() error {
		said := <-closes
		if lost := c.lost(); lost != nil {
			return lost
		}
		if said != nil && !channelError(said.Code) {
			return lostError(c.at, said) // the channel heard of it before the connection's watch did
		}
		return takenBack(queue, said)
	})
}

// takenBack is the error of a sift whose channel the broker has closed. After a timeout its counts may be wrong: see [errLong].
func takenBack(queue string, said *amqp.Error) error {
	doubt := ""
	if said != nil && heldTooLong.MatchString(said.Reason) {
		doubt = "; RabbitMQ 4.3 may have kept all that was removed in the last minute, so that those messages are in both places: take fewer at a time"
	}
	return classified(broker.ErrDetached, "the broker closed the channel that had messages of queue %q in hand: %v%s", queue, said, doubt)
}

// measure defaults the limit to the current depth, so that the sift leaves later arrivals alone.
func (s *sifting) measure(ctx context.Context) error {
	q, err := inspect(ctx, s.conn, s.queue)
	s.depth = q.Messages
	if err == nil && s.limit == 0 {
		s.limit = q.Messages
	}
	return err
}

// errStop ends a sift at the wish of its pick.
var errStop = errors.New("rabbitmq: the sift was stopped")

// all asks about one message after the other. Parts of a message that stays unfinished come last.
func (s *sifting) all(ctx context.Context) error {
	err := s.upToLimit(ctx)
	if err == nil {
		err = s.beyondLimit(ctx)
	}
	for err == nil && len(s.parts.open) > 0 {
		err = s.giveUpOldest(ctx)
	}
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

func (s *sifting) upToLimit(ctx context.Context) error {
	oldest, asked := time.Now(), make([]time.Time, s.window)
	for position := range s.limit {
		// As long as no message is kept, the oldest in hand arrived after the pick one window ago.
		if i := position % s.window; len(s.in.ends)+len(s.parts.open) == 0 {
			oldest, asked[i] = cmp.Or(asked[i], oldest), time.Now()
		}
		if s.most > 0 && time.Since(oldest) > s.most {
			return errLong
		}
		m, err := s.next(ctx)
		if err != nil || m == nil {
			return err
		}
		if err := s.take(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// beyondLimit takes the other parts of the messages that the limit has cut. It passes at most a window of others.
func (s *sifting) beyondLimit(ctx context.Context) error {
	for others := 0; len(s.parts.open) > 0 && others < s.window; {
		if s.in.left == 0 && len(s.in.buffer) == 0 {
			s.in.left = max(s.parts.missing(), others)
		}
		m, err := s.next(ctx)
		if err != nil || m == nil {
			return err
		}
		if p, is := partOf(m.Headers); !is || s.parts.find(p.of) < 0 {
			s.in.keep(m)
			others++
		} else if err := s.take(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// take asks about m. A part waits for the others.
func (s *sifting) take(ctx context.Context, m *amqp.Delivery) error {
	p, is := partOf(m.Headers)
	if !is {
		return s.one(ctx, taken{m})
	}
	if all := s.parts.add(m, p); all != nil {
		return s.one(ctx, all)
	}
	s.in.occupy(m)
	for s.parts.full() {
		if err := s.giveUpOldest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// giveUpOldest asks about each part of the oldest unfinished message, so that an operator can see and remove them.
func (s *sifting) giveUpOldest(ctx context.Context) error {
	for _, m := range s.parts.remove(0) {
		s.keepFailed()
		if err := s.one(ctx, taken{m}); err != nil {
			return err
		}
	}
	return nil
}

// next returns the next message, or nil when there is none left.
func (s *sifting) next(ctx context.Context) (*amqp.Delivery, error) {
	idle := time.NewTimer(siftQuiet)
	defer idle.Stop()
	patience := patience{since: time.Now()}
	for {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		s.keepFailed()
		if err := s.in.flow(s.last); err != nil {
			return nil, err
		}
		if m := s.in.next(); m != nil {
			return m, nil
		}
		if s.in.lost() {
			return nil, s.lost()
		}
		select {
		case m, ok := <-s.in.feed:
			s.in.heard(m, ok)
		case t := <-s.stay:
			s.in.keep(t...)
		case <-idle.C:
			q, err := inspect(ctx, s.conn, s.queue)
			if err != nil {
				return nil, err
			}
			idle.Reset(siftQuiet)
			if s.in.poll() { // the answer came behind it, and says nothing about a wait
				continue
			}
			if empty, err := patience.saw(q); empty || err != nil {
				return nil, err
			}
		case <-ctx.Done():
		}
	}
}

// keepFailed records newly failed messages as kept.
func (s *sifting) keepFailed() {
	for {
		select {
		case t := <-s.stay:
			s.in.keep(t...)
		default:
			return
		}
	}
}

// patience decides how long to wait for a queue that delivers nothing.
type patience struct {
	since time.Time
	empty int
}

// saw returns true when the queue is empty: seen twice, since the first look
// may overtake a delivery.
func (p *patience) saw(q amqp.Queue) (bool, error) {
	if q.Messages == 0 {
		p.empty++
		return p.empty == 2, nil
	}
	p.empty = 0
	if time.Since(p.since) > siftStuck {
		return false, classified(broker.ErrDetached,
			"%d messages wait in queue %q and the broker gives us none: another consumer may be the only active one", q.Messages, q.Name)
	}
	return false, nil
}

// nothingLeft reports whether every message taken has been removed from the queue.
func (s *sifting) nothingLeft() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone == s.in.taken
}

// lost says why the flow of messages ended by itself.
func (s *sifting) lost() error {
	if !s.ch.IsClosed() {
		return classified(broker.ErrDetached, "queue %q was deleted or moved while Holdfast was reading it", s.queue)
	}
	return s.closed()
}

// ackFailed ends the sift after a failed acknowledgement. It prefers the channel's close reason, which err lacks.
func (s *sifting) ackFailed(err error) {
	if s.ch.IsClosed() {
		err = s.closed()
	}
	s.cancel(err)
}

// one calls pick for a message and carries out the action.
func (s *sifting) one(ctx context.Context, m taken) error {
	l := &letter{}
	l.read(m.message(), s.queue)
	l.readCapture("")
	stored := l.stored(s.names, s.conn.server, s.queue, m.position())
	stored.MoreParts = len(m) - 1
	action, err := s.pick(ctx, stored)
	s.count(func(n *broker.Sifted) { n.Seen++ }, false)
	if err != nil {
		return err
	}
	switch action.Verb {
	case broker.VerbStop:
		err = errStop
	case broker.VerbKeep:
		s.in.keep(m...)
		s.count(func(n *broker.Sifted) { n.Kept++ }, true)
	case broker.VerbDrop:
		s.under.add()
		s.remove(m, func(n *broker.Sifted) { n.Dropped++ }, s.under.done)
	case broker.VerbCopy:
		err = s.copy(ctx, copied{l, m, stored}, action, func(n *broker.Sifted) { n.Copied++ })
	case broker.VerbReply:
		err = s.copy(ctx, copied{l, m, stored}, action, func(n *broker.Sifted) { n.Replied++ })
	default:
		err = classified(broker.ErrUnsupported, "no such verb: %d", action.Verb)
	}
	return err
}

// copied is a message whose copy is on its way.
type copied struct {
	*letter
	taken  taken
	stored *broker.Stored
}

func (s *sifting) copy(ctx context.Context, c copied, a broker.Action, counted func(*broker.Sifted)) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	s.count(func(*broker.Sifted) { s.doubtful++ }, false)
	err := s.carry(ctx, c.letter, a, func(err error) {
		if err == nil {
			s.remove(c.taken, func(n *broker.Sifted) {
				s.doubtful--
				counted(n)
			}, s.leave)
			return
		}
		if err := s.fail(c, err); err != nil {
			s.cancel(err)
		}
		s.leave()
	})
	if err != nil {
		err = s.fail(c, err)
		s.leave()
	}
	return err
}

// enter waits until one more message may be copied.
func (s *sifting) enter(ctx context.Context) error {
	for {
		select {
		case s.room <- struct{}{}:
			s.under.add()
			return nil
		case <-s.in.holds:
			if err := s.in.flow(s.last); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *sifting) leave() {
	<-s.room
	s.under.done()
}

// fail records that a message stays because its copy failed. If it returns an error, the sift ends.
func (s *sifting) fail(c copied, err error) error {
	s.count(func(n *broker.Sifted) {
		if !errors.Is(err, broker.ErrUnknown) {
			s.doubtful--
		}
		err = s.failed(n, c.stored, err)
	}, true)
	if err == nil {
		s.stay <- c.taken
	}
	return err
}

// remove acknowledges the original. left is called when that is over.
func (s *sifting) remove(t taken, counted func(*broker.Sifted), left func()) {
	done := afterAll(len(t), func(err error) {
		if err == nil {
			s.count(func(n *broker.Sifted) {
				s.gone += len(t)
				counted(n)
			}, true)
		}
		left()
	})
	for _, m := range t {
		s.in.remove(mark{tag: m.DeliveryTag, told: removal{}, done: done})
	}
}

// removal has nothing to do before its caller hears the outcome.
type removal struct{}

func (removal) settled(err error, done func(error)) { done(err) }

// count changes the sum, and reports it when a message is finished.
func (s *sifting) count(change func(*broker.Sifted), tell bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.sum)
	if tell && s.told != nil {
		s.told(s.sum)
	}
}

// finish waits for the copies that are on their way and gives the rest back.
func (s *sifting) finish(ctx context.Context, err error) (broker.Sifted, error) {
	if cause := context.Cause(ctx); cause != nil && (err == nil || errors.Is(err, ctx.Err())) {
		err = cause
	}
	if stopped := s.stop(s.last); err == nil {
		err = stopped
	}
	err = errors.Join(err, s.outcomes(ctx))
	s.in.abandon()
	s.in.acks.stop()
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		err = errors.Join(cause, err) // a copy failed while we waited
	}
	heard, failed := s.giveBack(s.last)
	if err = errors.Join(err, failed); err == nil && heard && s.await {
		s.awaitReturn(s.last)
	}
	return s.result(err, heard)
}

// result adds to err what may be in both places. RabbitMQ answers no acknowledgement: only its answer to our close
// shows that it has heard them all.
func (s *sifting) result(err error, heard bool) (broker.Sifted, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.doubtful > 0 {
		err = errors.Join(err, classified(broker.ErrUnknown, "%d copies were not confirmed, or their originals not removed, in time: they may be in both places", s.doubtful))
	}
	switch {
	case heard, errors.Is(err, errInside): // after that one, Sift goes on
	case s.sum.Copied+s.sum.Replied > 0:
		err = errors.Join(err, classified(broker.ErrUnknown, "the broker may not have removed the last originals that are counted as moved: those may be in both places"))
	case s.sum.Dropped > 0:
		err = errors.Join(err, classified(broker.ErrDetached, "the broker may not have heard the last removals: those messages may still be in queue %q", s.queue))
	}
	return s.sum, err
}

// outcomes waits for the copies that are on their way: each has an outcome within the confirm timeout, unless the broker
// takes nothing for now. A sift that was ended does not wait for that.
func (s *sifting) outcomes(ctx context.Context) error {
	done, ended := s.under.wait(), ctx.Done()
	for waiting := true; waiting; {
		select {
		case <-done:
			return nil
		case <-s.conn.dead:
			return s.conn.lost()
		case <-ended:
			ended, waiting = nil, !s.copies.watch.isPaused()
		case <-s.last.Done():
			waiting = false
		}
	}
	return nil
}

// awaitReturn waits until the queue counts the requeued messages again, so that the next look sees the same depth. A
// quorum queue needs a moment for that. Somebody else may take messages meanwhile, so it does not wait long.
func (s *sifting) awaitReturn(ctx context.Context) {
	s.mu.Lock()
	left := max(s.depth, s.sum.Seen) - s.gone // the depth lacks what a lost connection still held
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, returnWait)
	defer cancel()
	tick := time.NewTicker(returnPoll)
	defer tick.Stop()
	for {
		if q, err := inspect(ctx, s.conn, s.queue); err != nil || q.Messages >= left {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// stop ends the consumer, so that nothing more arrives and acknowledgements
// go on.
func (s *sifting) stop(ctx context.Context) error {
	if s.ch.IsClosed() {
		return nil
	}
	return s.in.drain(ctx)
}

// takeRest lets the queue process the removals, then takes the messages that must be requeued together with the kept
// ones.
func (s *sifting) takeRest(ctx context.Context) error {
	left := !s.nothingLeft()
	if s.in.acks.burst() {
		took, err := s.in.more(ctx, 1, 1)
		if err != nil {
			return err
		}
		left = left || took > 0
	}
	if !left {
		return nil
	}
	return s.in.complete(ctx, s.depth)
}

// giveBack returns what is still taken, in order, and reports whether the channel was closed in good order. See
// [session.giveBack].
func (s *sifting) giveBack(ctx context.Context) (closed bool, err error) {
	closes := s.ch.NotifyClose(make(chan *amqp.Error, 1))
	if s.kind != kindClassic && !s.ch.IsClosed() {
		err = s.takeRest(ctx)
	}
	if err == nil && s.conn.server.nacksFree() && !s.ch.IsClosed() {
		err = s.in.giveBack(ctx)
	}
	if err != nil || s.ch.IsClosed() {
		return false, err
	}
	if err := closeChannel(ctx, s.conn, s.ch); err != nil {
		return false, err
	}
	return <-closes == nil, nil // closing also succeeds if the channel has just been lost
}

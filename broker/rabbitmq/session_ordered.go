package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/topology"
)

// A strict order needs a queue's only consumer. A quorum queue ignores the exclusive flag, and a single active consumer
// cannot be added to a queue that exists. So a strict session subscribes only while the queue has no consumer, and holds a
// lock for as long as it consumes. The count alone is no proof: it is 0 during an election, and RabbitMQ 4.3 counts the
// consumer of a dead node until that is back.

// standbyInterval is the shortest pause between two checks of a waiting session.
const standbyInterval = 250 * time.Millisecond

// standby is one session's wait until the queue has no other consumer.
type standby struct {
	session  *session
	prefetch int
}

// begin subscribes at once if it can, and otherwise keeps trying in the background. The caller holds the session's
// channelLock.
func (b *standby) begin(ctx context.Context) error {
	s := b.session
	if !s.sub.Reattach { // warn only on the first connect
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: fmt.Sprintf("queue %q lacks x-single-active-consumer: replicas take turns "+
			"by a lock, but only that argument guarantees a strict order when a node fails or another program consumes", s.sub.Queue)})
	}
	subscribed, err := b.trySubscribe(ctx)
	if subscribed || err != nil {
		return err
	}
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: fmt.Sprintf(
		"queue %q has another consumer: to keep the strict order, this one waits until that has stopped", s.sub.Queue)})
	s.standby = b
	s.setPaused(false) // Receive waits for messages meanwhile, instead of reporting a pause
	go b.run()
	return nil
}

// run tries to subscribe at random intervals. It ends when that has worked, or the session is paused or over.
func (b *standby) run() {
	s := b.session
	waiting := true
	for waiting && wait.Sleep(s.ctx, standbyInterval+rand.N(standbyInterval)) {
		err := s.withChannelLock(s.ctx, func() error {
			waiting = s.standby == b
			if !waiting {
				return nil
			}
			subscribed, err := b.trySubscribe(s.ctx)
			if subscribed {
				s.standby = nil
			}
			return err
		})
		if err != nil {
			s.end(err)
		}
	}
}

// trySubscribe subscribes if the queue has no live consumer and the lock is free. It counts the consumers again once it
// has the lock, since one may have started in between.
func (b *standby) trySubscribe(ctx context.Context) (subscribed bool, err error) {
	s := b.session
	q, err := pollQueue(ctx, s.conn, s.sub.Queue)
	if err != nil {
		return false, err
	}
	dead := &s.lock.dead                                      // the lock holders whose nodes have died
	if dead.queueIsVacant(q.Consumers) || dead.countIsOld() { // never subscribe on the strength of an old count
		dead.recount(ctx)
	}
	if !dead.queueIsVacant(q.Consumers) {
		return false, nil
	}
	if proceed, err := s.lock.acquire(); !proceed {
		return false, err
	}
	if q, err := inspectQueue(ctx, s.conn, s.sub.Queue); err != nil || !dead.queueIsVacant(q.Consumers) {
		s.lock.release()
		return false, err
	}
	return true, s.subscribe(ctx, b.prefetch)
}

// If the queue lacks x-single-active-consumer, the sessions (consumers) of all replicas take turns by a lock on the
// broker. A holder whose node dies leaves its lock behind. So locks are numbered from 0, and with n dead holders the
// current lock is number n: see [deadHolders].

// consumerLock is one session's hold on that lock. The lock is an exclusive queue, which keeps other connections out,
// with an exclusive consumer, which keeps out the other sessions of this connection. The session's channelLock guards
// the fields.
type consumerLock struct {
	session *session
	dead    deadHolders // its count is the number of the current lock

	ch        *amqp.Channel // nil unless the lock is held
	number    int           // of the lock that ch holds
	forbidden bool          // the broker does not let us have such a queue
	sawRival  bool          // the last call of probe saw a second consumer on the consumed queue
}

func (l *consumerLock) needed() bool {
	return l.session.sub.StrictOrder && !l.session.capabilities.SingleActive
}

// acquire takes the current lock, and releases any other that the session holds. It reports whether the session may
// consume. That is so with the lock, and also, after a warning, if the broker forbids it. acquire cannot be cancelled,
// because a lock that is left behind would stop the other replicas.
func (l *consumerLock) acquire() (proceed bool, err error) {
	s := l.session
	if err := s.Err(); err != nil {
		return false, err
	}
	holdsCurrent := l.ch != nil && l.number == l.dead.count
	if holdsCurrent || l.forbidden {
		return true, nil
	}
	ctx := context.WithoutCancel(s.ctx)
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return false, err
	}
	name := l.dead.lockName(l.dead.count)
	err = callErr(ctx, s.conn, func() error { return l.declare(ch, name) })
	if err == nil {
		l.release() // the lock with another number, if the session had one
		l.ch = ch
		l.number = l.dead.count
		return true, nil
	}
	_ = closeChannel(ctx, s.conn, ch) // a refusal has closed it already
	switch refusal := serverError(err); {
	case refusal == nil || !isChannelError(refusal.Code): // the connection has failed
		return false, err
	case refusal.Code == amqp.ResourceLocked, refusal.Code == amqp.NotFound, exclusiveError(name, refusal) != nil:
		// In that order: another connection has the lock; its holder has just let go, which deletes the queue; another
		// session of this connection has it.
		return false, nil
	}
	// Any other refusal, such as a missing permission, is taken to be for good. Consume without the lock.
	l.forbidden = true
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "an election, or two consumers that start at the same moment, can break the strict order: " +
		unprefixedText(classifyRefusal(fmt.Sprintf("queue %q", name), allRightsOn(name), err))})
	return true, nil
}

// declare declares the lock's queue and its exclusive consumer. It also binds the queue and discards its messages, so
// that others can ping it to see whether its node lives.
func (l *consumerLock) declare(ch *amqp.Channel, name string) error {
	if _, err := ch.QueueDeclare(name, notDurable, autoDelete, exclusive, awaitReply, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeClassic}); err != nil {
		return err
	}
	pings, err := ch.Consume(name, "", autoAck, exclusive, allowLocal, awaitReply, nil)
	if err != nil {
		return err
	}
	go func() {
		for open := true; open; { // until ch is closed
			_, open = <-pings
		}
	}()
	return ch.QueueBind(name, name, l.session.names.Exchange(), awaitReply, nil)
}

func (l *consumerLock) release() {
	if l.ch != nil {
		_ = closeChannel(context.WithoutCancel(l.session.ctx), l.session.conn, l.ch) // it fails only with the connection
		l.ch = nil
	}
}

// stop releases the lock at the end of a session, once the session has given its messages back.
func (l *consumerLock) stop() {
	if l.needed() {
		l.session.channelLock <- struct{}{}
		l.release()
		<-l.session.channelLock
	}
}

// probe is called at intervals, with the number of consumers that the broker reports for the queue. It fails if the
// session consumes, and two calls in a row show a second consumer. A single one may have met a command that browses the
// queue. If a dead node is back, probe also moves the session to the lock with the lower number.
func (l *consumerLock) probe(ctx context.Context, consumers int) error {
	if !l.needed() {
		return nil
	}
	s := l.session
	return s.withChannelLock(ctx, func() error {
		consuming := s.activeTag() != ""
		if consuming && l.dead.count > 0 {
			l.dead.recount(ctx)
		}
		sawRivalBefore := l.sawRival
		expected := 1 + l.dead.count // ours, and those of dead nodes, which the broker may still count
		l.sawRival = consuming && consumers > expected
		if l.sawRival && sawRivalBefore {
			return classified(broker.ErrDetached, "queue %q has a second consumer, so its strict order may be broken", s.sub.Queue)
		}
		if !consuming {
			return nil
		}
		_, err := l.acquire() // does nothing unless the number of the current lock has changed
		return err
	})
}

// A [consumerLock] is an exclusive queue. This section finds out whether the node of a lock's holder has died, so that
// another consumer can take over.

const (
	// deadNodeWait outlasts the minute for which RabbitMQ 4.3 keeps the deliveries of a dead node.
	deadNodeWait = 70 * time.Second

	pingInterval = 5 * time.Second
	pingTimeout  = 2 * time.Second

	// maxDeadNodes is how many dead nodes a cluster of seven survives. If more locks refuse a ping, the cause is
	// something else.
	maxDeadNodes = 3
)

// deadHolders counts the lock holders whose nodes have died. Each leaves its lock behind, so the next consumer takes a
// lock with a higher number. Declaring a dead node's lock hangs for over a minute, but the broker refuses a message to
// it at once (measured on 4.3.6). So such a message serves as a ping. The session's channelLock guards the fields.
type deadHolders struct {
	session *session

	count      int
	lastDeath  time.Time
	countedAt  time.Time
	unanswered chan error // gets the late outcome of a ping that has timed out; may be nil
}

func (d *deadHolders) lockName(number int) string {
	source := d.session.sub.Queue
	if number > 0 {
		source += fmt.Sprint("#", number)
	}
	return d.session.names.Lock(source)
}

// queueIsVacant reports whether the queue is free for a new consumer, given how many the broker counts: all of those are
// on dead nodes, and their messages are back.
func (d *deadHolders) queueIsVacant(consumers int) bool {
	return consumers <= d.count && (d.count == 0 || time.Since(d.lastDeath) > deadNodeWait)
}

func (d *deadHolders) countIsOld() bool { return time.Since(d.countedAt) > pingInterval }

// recount pings the locks in order. The number of the first one that is alive (the ping is confirmed) or does not exist
// (it is unrouted) is the count of dead ones. It keeps the old count if the broker gives no clear answer.
func (d *deadHolders) recount(ctx context.Context) {
	d.countedAt = time.Now()
	for n := range maxDeadNodes + 1 {
		err := d.ping(ctx, d.lockName(n))
		if err == nil || errors.Is(err, broker.ErrUnrouted) {
			d.setCount(n)
			return
		}
		if !errors.Is(err, broker.ErrRefused) {
			return
		}
	}
}

func (d *deadHolders) setCount(n int) {
	if n > d.count {
		d.lastDeath = time.Now()
		d.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: fmt.Sprintf(
			"the node of a consumer of queue %q seems to be down: this one waits %v for that consumer's messages", d.session.sub.Queue, deadNodeWait)})
	}
	d.count = n
}

// awaitsAnswer reports whether a ping has timed out, and its outcome has still not come.
func (d *deadHolders) awaitsAnswer() bool { return d.unanswered != nil && len(d.unanswered) == 0 }

// ping publishes an empty message to a lock, and returns the outcome. It sends none while an earlier one is unanswered,
// so that none pile up while the broker blocks publishers.
func (d *deadHolders) ping(ctx context.Context, lock string) error {
	s := d.session
	if !s.returnRoute.mayPublish() || d.awaitsAnswer() {
		return broker.ErrUnknown
	}
	answer := make(chan error, 1)
	s.copies.publish(&publishRequest{
		exchange: s.names.Exchange(), key: lock, msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) { answer <- err },
	})
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		d.unanswered = answer
		return ctx.Err()
	}
}

// Before RabbitMQ 4.3, a graceful stop raises a message's delivery count just as a crash does. A consumer with a strict
// order tells the two apart by a small record, which this section keeps on the broker. Its content is the consumer's
// business.

var _ optional.CrashRecorder = (*session)(nil)

// crashQueueExpiry removes the queue of the crash record once nobody needs it.
const crashQueueExpiry = 24 * time.Hour

// UpdateCrashRecord implements [optional.CrashRecorder]. The record is the only message of a queue of its own. It is
// taken from there, and the changed record is published unless it is empty.
func (s *session) UpdateCrashRecord(ctx context.Context, change func([]byte) []byte) error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := s.returnRoute.readOnly.Load(); err != nil { // the session may not publish for now
		return *err
	}
	queue := s.names.CrashRecord(s.sub.Queue)
	record, err := s.takeCrashRecord(ctx, queue)
	if err != nil {
		return classifyRefusal(fmt.Sprintf("queue %q", queue), allRightsOn(queue), err)
	}
	record = change(record)
	if len(record) == 0 {
		return nil
	}
	confirmed := make(chan error, 1)
	s.copies.publish(&publishRequest{
		exchange: s.names.Exchange(), key: queue, size: len(record),
		msg:  amqp.Publishing{Headers: amqp.Table{}, Body: record, DeliveryMode: amqp.Persistent},
		done: func(err error) { confirmed <- err },
	})
	select {
	case err := <-confirmed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func allRightsOn(queue string) []grant {
	return []grant{
		{Right: "configure", Kind: "queue", Name: queue},
		{Right: "write", Kind: "queue", Name: queue},
		{Right: "read", Kind: "queue", Name: queue},
	}
}

// takeCrashRecord declares the record's queue, empties it, and returns the body of its last message, or nil. It uses a
// channel of its own, because a refusal closes the channel.
func (s *session) takeCrashRecord(ctx context.Context, queue string) ([]byte, error) {
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return nil, err
	}
	return call(ctx, s.conn, func() (record []byte, err error) {
		defer ch.Close()
		args := amqp.Table{topology.ArgQueueType: amqp.QueueTypeQuorum, topology.ArgExpires: crashQueueExpiry.Milliseconds()}
		if _, err := ch.QueueDeclare(queue, durable, noAutoDelete, notExclusive, awaitReply, args); err != nil {
			return nil, err
		}
		if err := ch.QueueBind(queue, queue, s.names.Exchange(), awaitReply, nil); err != nil {
			return nil, err
		}
		for { // a publish that was confirmed too late leaves a second message
			m, found, err := ch.Get(queue, autoAck)
			if found {
				record = m.Body
			}
			if err != nil || m.MessageCount == 0 {
				return record, err
			}
		}
	})
}

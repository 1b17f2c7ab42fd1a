package rabbitmq

// If the queue lacks x-single-active-consumer, the sessions (consumers) of all replicas take turns by a lock on the
// broker. A holder whose node dies leaves its lock behind. So locks are numbered from 0, and with n dead holders the
// current lock is number n: see [deadHolders].

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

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

package rabbitmq

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// consumerLock makes strict sessions take turns. It is an exclusive queue, which keeps other connections out, with an
// exclusive consumer, which keeps out the sessions of this connection. The session's channel lock guards it.
type consumerLock struct {
	session *session
	dead    deadHolders

	ch      *amqp.Channel // nil unless it is held
	number  int           // of the lock that ch holds
	refused bool          // the broker does not let us have such a queue
	shared  bool          // the last probe saw a second consumer
}

func (l *consumerLock) needed() bool {
	return l.session.sub.StrictOrder && !l.session.capabilities.SingleActive
}

// acquire reports whether the session has the lock, or must do without one. Only the connection's timeout ends it, because
// a lock that is left behind would stop the other replicas.
func (l *consumerLock) acquire() (proceed bool, err error) {
	s := l.session
	if err := s.Err(); err != nil || l.ch != nil && l.number == l.dead.count || l.refused {
		return err == nil, err
	}
	ctx := context.WithoutCancel(s.ctx)
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return false, err
	}
	name := l.dead.lockName(l.dead.count)
	err = callErr(ctx, s.conn, func() error { return l.declare(ch, name) })
	if err == nil {
		l.release()
		l.ch = ch
		l.number = l.dead.count
		return true, nil
	}
	_ = closeChannel(ctx, s.conn, ch) // a refusal has closed it already
	switch refusal := serverError(err); {
	case refusal == nil || !isChannelError(refusal.Code):
		return false, err
	case refusal.Code == amqp.ResourceLocked, refusal.Code == amqp.NotFound, exclusiveError(name, refusal) != nil:
		return false, nil
	}
	l.refused = true
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "an election, or two consumers that start at the same moment, can break the strict order: " +
		unprefixedText(classifyRefusal(fmt.Sprintf("queue %q", name), allRightsOn(name), err))})
	return true, nil
}

// declare binds the lock and reads it, for the pings of [deadHolders].
func (l *consumerLock) declare(ch *amqp.Channel, name string) error {
	if _, err := ch.QueueDeclare(name, false, true, true, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeClassic}); err != nil {
		return err
	}
	pings, err := ch.Consume(name, "", true, true, false, false, nil)
	if err != nil {
		return err
	}
	go func() {
		for open := true; open; { // until ch is closed
			_, open = <-pings
		}
	}()
	return ch.QueueBind(name, name, l.session.names.Exchange(), false, nil)
}

func (l *consumerLock) release() {
	if l.ch != nil {
		_ = closeChannel(context.WithoutCancel(l.session.ctx), l.session.conn, l.ch) // it fails only with the connection
		l.ch = nil
	}
}

// stop releases the lock of a session that has given its messages back.
func (l *consumerLock) stop() {
	if l.needed() {
		l.session.rpc <- struct{}{}
		l.release()
		<-l.session.rpc
	}
}

// probe fails if a consuming session is not alone twice in a row. Once may be a command that looks at the queue. A session
// moves to the lock of a dead node here, once that node is back.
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
		before := l.shared
		l.shared = consuming && consumers > 1+l.dead.count
		if l.shared && before {
			return classified(broker.ErrDetached, "queue %q has a second consumer, so its strict order may be broken", s.sub.Queue)
		}
		if !consuming {
			return nil
		}
		_, err := l.acquire()
		return err
	})
}

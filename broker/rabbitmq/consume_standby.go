package rabbitmq

// A strict order needs a queue's only consumer. A quorum queue ignores the exclusive flag, and a single active consumer
// cannot be added to a queue that exists. So a strict session subscribes only while the queue has no consumer. It holds a
// lock from that check until it has subscribed.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// standbyInterval is the shortest pause between two checks of a waiting session.
const standbyInterval = 250 * time.Millisecond

// standby is one session's wait for its turn.
type standby struct {
	session  *session
	prefetch int
}

// begin subscribes at once if it can, and otherwise later. The channel's lock is held.
func (b *standby) begin(ctx context.Context) error {
	s := b.session
	subscribed, err := b.trySubscribe(ctx)
	if subscribed || err != nil {
		return err
	}
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: fmt.Sprintf(
		"queue %q has another consumer: to keep the strict order, this one waits until that has stopped", s.sub.Queue)})
	s.standby = b
	s.setPaused(false)
	go b.run()
	return nil
}

// run ends when it has subscribed, and with a pause or the end of the session.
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

func (b *standby) trySubscribe(ctx context.Context) (subscribed bool, err error) {
	s := b.session
	if q, err := inspectQueue(ctx, s.conn, s.sub.Queue); err != nil || q.Consumers > 0 {
		return false, err
	}
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return false, err
	}
	last := context.WithoutCancel(ctx) // a lock that is left behind would stop the other replicas
	defer func() { _ = closeChannel(last, s.conn, ch) }()
	if locked, err := b.lock(last, ch); !locked {
		return false, err
	}
	if q, err := inspectQueue(ctx, s.conn, s.sub.Queue); err != nil || q.Consumers > 0 {
		return false, err
	}
	return true, s.subscribe(ctx, b.prefetch)
}

// lock holds the source's lock until ch is closed. The exclusive queue keeps other connections out, and the exclusive consumer
// other sessions of this connection.
func (b *standby) lock(ctx context.Context, ch *amqp.Channel) (proceed bool, err error) {
	s := b.session
	name := s.names.Lock(s.sub.Queue)
	err = callErr(ctx, s.conn, func() error {
		if _, err := ch.QueueDeclare(name, false, true, true, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeClassic}); err != nil {
			return err
		}
		_, err := ch.Consume(name, "", true, true, false, false, nil)
		return err
	})
	refusal := serverError(err)
	switch {
	case refusal == nil || !isChannelError(refusal.Code):
		return err == nil, err
	case refusal.Code == amqp.ResourceLocked, refusal.Code == amqp.NotFound, exclusiveError(name, refusal) != nil:
		return false, nil
	}
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "two consumers that start at the same moment can break the strict order: " +
		unprefixedText(classifyRefusal(fmt.Sprintf("queue %q", name), allRightsOn(name), err))})
	return true, nil
}

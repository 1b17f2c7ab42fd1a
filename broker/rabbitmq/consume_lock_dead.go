package rabbitmq

// A [consumerLock] is an exclusive queue. This section finds out whether the node of a lock's holder has died, so that
// another consumer can take over.

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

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

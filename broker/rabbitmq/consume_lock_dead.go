package rabbitmq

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

	// maxDeadNodes is what a cluster of seven survives. If more pings are refused, the reason is another.
	maxDeadNodes = 3
)

// deadHolders counts the strict consumers whose nodes have died. Each leaves its lock behind, so the next takes a lock with
// a higher number. Declaring such a lock hangs for over a minute, but the broker refuses a message to it at once
// (measured on 4.3.6). The session's channel lock guards the fields.
type deadHolders struct {
	session *session

	count      int
	lastDeath  time.Time
	countedAt  time.Time
	unanswered chan error // of a ping that has timed out, or nil
}

func (d *deadHolders) lockName(number int) string {
	source := d.session.sub.Queue
	if number > 0 {
		source += fmt.Sprint("#", number)
	}
	return d.session.names.Lock(source)
}

// leaveVacant reports whether all of a queue's consumers are dead, and their messages are back.
func (d *deadHolders) leaveVacant(consumers int) bool {
	return consumers <= d.count && (d.count == 0 || time.Since(d.lastDeath) > deadNodeWait)
}

func (d *deadHolders) countIsOld() bool { return time.Since(d.countedAt) > pingInterval }

// recount keeps the old count if the broker gives no clear answer.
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

// ping sends one message at a time, so that none pile up while the broker blocks publishers.
func (d *deadHolders) ping(ctx context.Context, lock string) error {
	s := d.session
	if !s.returnRoute.mayPublish() || d.unanswered != nil && len(d.unanswered) == 0 {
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

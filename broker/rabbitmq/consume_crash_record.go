package rabbitmq

// Before RabbitMQ 4.3, a graceful stop raises a message's delivery count just as a crash does. A consumer with a strict
// order tells the two apart by a small record, which this section keeps on the broker. Its content is the consumer's
// business.

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/topology"
)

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

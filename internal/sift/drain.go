package sift

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// LongPoll is how long an idle drain lets the broker wait for a message. SQS allows no more.
const LongPoll = 20 * time.Second

// Queue is a queue that is drained. Its driver knows a message as T. One goroutine calls it.
type Queue[T any] interface {
	// Fetch asks once for up to room.Messages messages, and waits for about room.Wait at most.
	// If idle is true, it returns as soon as it has any. It may return messages with an error.
	Fetch(ctx context.Context, room broker.Batch, idle bool) ([]T, error)

	// Read returns the message with its Ref.
	Read(ctx context.Context, m T) (*broker.Stored, error)

	// Remove takes messages out of the queue. A lease that has ended is no error: that message
	// comes again.
	Remove(ctx context.Context, list []T) error

	// Close releases the messages that were taken and not removed.
	Close(left []T)
}

// Drain is [broker.Drainer.Drain] for a queue that is already marked as drained. It closes q.
func Drain[T any](ctx context.Context, q Queue[T], most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	d := &batchReader[T]{queue: q, limits: most}
	defer func() { q.Close(d.unacked) }()
	for {
		batch, used, err := d.nextBatch(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		if err := keep(ctx, batch); err != nil {
			return err
		}
		// A stop does not cut this off, or the store would get the batch twice.
		if err := q.Remove(context.WithoutCancel(ctx), d.unacked[:used]); err != nil {
			return err
		}
		d.unacked = append([]T(nil), d.unacked[used:]...)
	}
}

// Collect is [broker.Collector.Collect] for a receipt queue that exists. It closes box.
func Collect[T any](ctx context.Context, box Queue[T], most broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := keep(ctx, nil); err != nil {
		box.Close(nil)
		return err
	}
	return Drain(ctx, box, most, broker.KeepNews(keep))
}

type batchReader[T any] struct {
	queue   Queue[T]
	limits  broker.Batch
	unacked []T // taken and not removed, oldest first
}

// nextBatch returns the next batch, and how many fetched messages it covers. A message that was delivered twice meanwhile
// is in the batch once.
func (d *batchReader[T]) nextBatch(ctx context.Context) (batch []*broker.Stored, used int, err error) {
	room := broker.Batch{Messages: max(d.limits.Messages, 1), Bytes: max(d.limits.Bytes, 1), Wait: LongPoll}
	for len(d.unacked) == 0 {
		if err := d.fetch(ctx, room); err != nil {
			return nil, 0, err
		}
	}
	due, seen := time.Now().Add(d.limits.Wait), map[string]bool{}
	for room.Messages > 0 && room.Bytes > 0 {
		if used == len(d.unacked) {
			if room.Wait = min(time.Until(due), LongPoll); room.Wait <= 0 {
				break
			}
			if err := d.fetch(ctx, room); err != nil {
				return nil, 0, err
			}
			continue
		}
		m, err := d.queue.Read(ctx, d.unacked[used])
		if err != nil {
			return nil, 0, err
		}
		if used++; !seen[m.Ref] {
			seen[m.Ref], batch = m.Ref != "", append(batch, m)
			room.Messages--
			room.Bytes -= len(m.Message.Body)
		}
	}
	return batch, used, nil
}

// minPollInterval is the least time between two requests that bring nothing: a broker may answer at
// once although it was asked to wait.
const minPollInterval = 100 * time.Millisecond

func (d *batchReader[T]) fetch(ctx context.Context, room broker.Batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	rested := time.After(min(minPollInterval, room.Wait))
	list, err := d.queue.Fetch(ctx, room, len(d.unacked) == 0)
	d.unacked = append(d.unacked, list...)
	if len(list) == 0 && err == nil {
		<-rested
	}
	return err
}

package rabbitmq

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// The semaphore limits concurrency, and a cancelled waiter does not run.
func TestSemaphore(t *testing.T) {
	t.Parallel()
	const room, all = 2, 5
	turns := make(semaphore, room)
	begun, end, over := make(chan struct{}, all), make(chan struct{}), make(chan error, all)
	for range all {
		go func() {
			over <- turns.run(t.Context(), func() error {
				begun <- struct{}{}
				<-end
				return nil
			})
		}()
	}
	for range room {
		<-begun
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	err := turns.run(stopped, func() error { return errors.New("it had a turn") })
	if !errors.Is(err, context.Canceled) || len(begun) != 0 {
		t.Errorf("%v, and %d more have begun", err, len(begun))
	}
	close(end)
	for range all {
		if err := <-over; err != nil {
			t.Error(err)
		}
	}
}

func TestADeclarerThatWasStoppedBeginsNoRequest(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	synctest.Test(t, func(t *testing.T) {
		d := &declarer{ctx: ctx, conn: &conn{sock: &wire.Socket{}, timeout: time.Minute}, ch: &amqp.Channel{}}
		err := d.request("a queue", nil, func(*amqp.Channel) error {
			t.Error("it has begun a request")
			return nil
		})
		synctest.Wait()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
	})
}

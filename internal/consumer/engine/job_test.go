package engine_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

func TestACallNearTheCrashLimitThatDoesNotStartKeepsItsCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New()
		defer b.Close()
		b.DeclareQueue("orders")
		ctx, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		handle := func(ctx context.Context, _ *holdfast.Message) error {
			if !handlercall.IsNearCrashLimit(ctx) {
				return holdfast.Suspect(errors.New("the service has died"))
			}
			stop()
			return handlercall.ErrNotStarted
		}
		c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{Queue: "orders", Handler: handle, Observer: holdfast.Observers()})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(b.Publish(ctx, broker.Target{Queue: "orders"}, &holdfast.Message{ID: "1"}), c.Run(ctx)); err != nil {
			t.Fatal(err)
		}
		if left := b.Messages("orders"); len(left) != 1 || left[0].Capture.Crashes != 3 || left[0].Capture.Attempt != 4 {
			t.Errorf("the queue has %+v", left)
		}
	})
}

package consumer_test

import (
	"context"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// This test is not parallel, because it redirects the default logger.
func TestAConsumerWithoutAnObserverLogsTrouble(t *testing.T) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out)
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		defer tr.broker.Close()
		tr.broker.DeclareQueue(queue)
		tr.publish("1", "oops")
		tr.broker.Stop()
		time.AfterFunc(time.Second, tr.broker.Start)
		handler := holdfast.JSON(func(context.Context, int, *holdfast.Message) error { return nil })
		c, err := holdfast.NewConsumer(tr.broker, holdfast.ConsumerConfig{Queue: queue, Handler: handler})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.Run(ctx); err != nil {
			t.Fatal(err)
		}
	})
	for text, want := range map[string]bool{"ERROR holdfast: detached": true, "ERROR holdfast: parked": true, "INFO": false} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("%q, want %v in:\n%s", text, want, &out)
		}
	}
}

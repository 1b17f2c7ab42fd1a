package engine_test

import (
	"context"
	"errors"
	"fmt"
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

func TestAConsumerWithoutAnObserverLogsEachCauseOnce(t *testing.T) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out)
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		defer tr.broker.Close()
		tr.broker.DeclareQueue(queue)
		tr.publish("panic", "hold", "error", "error", "panic", "hold")
		for i := range 50 {
			tr.publish(fmt.Sprint("cause", i))
		}
		handler := func(_ context.Context, m *holdfast.Message) error {
			switch m.ID {
			case "panic":
				panic("out of range")
			case "hold":
				return holdfast.Hold(errDatabaseDown)
			}
			return holdfast.InGroup(errors.New("no such table"), m.ID)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		for _, name := range []string{"missing", queue} {
			c, err := holdfast.NewConsumer(tr.broker, holdfast.ConsumerConfig{Queue: name, Handler: handler})
			if err != nil {
				t.Fatal(err)
			}
			_ = c.Run(ctx) // as under the go statement
		}
	})
	for text, want := range map[string]int{
		"ERROR holdfast: stopped queue=missing": 1, "message_id=panic": 1, "message_id=hold": 1, "message_id=error": 1, "condition=failing": 1, "\n": 12,
	} {
		if n := strings.Count(out.String(), text); n != want {
			t.Errorf("%q %d times, want %d in:\n%s", text, n, want, &out)
		}
	}
}

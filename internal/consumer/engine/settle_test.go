package engine_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

func TestAProducerCannotInflateReplayOutcomes(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error { return nil }}
	withConsumer(t, cfg, func(tr *fixture) {
		sizes := make(chan int, 2)
		stop, err := tr.broker.Watch(tr.Context(), "r", func(n broker.News) { sizes <- len(n.Copy) })
		if err != nil {
			tr.Fatal(err)
		}
		defer stop()
		for _, size := range []int{10_000, 600} {
			m := &broker.Message{Headers: map[string]any{broker.HeaderWatched: strings.Repeat("a", size), broker.HeaderReplayID: "r"}}
			if err := tr.broker.Publish(tr.Context(), broker.Target{Queue: queue}, m); err != nil {
				tr.Fatal(err)
			}
		}
		tr.advance(time.Second)
		if size := <-sizes; size != 600 {
			tr.Errorf("the news repeats a name of %d bytes", size)
		}
	})
}

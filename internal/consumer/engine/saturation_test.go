package engine_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestAConsumerSaysOnceThatItsConcurrencyLimitsIt(t *testing.T) {
	t.Parallel()
	const call = 333 * time.Millisecond
	oneKey := func(*holdfast.Message) string { return "key" }
	for name, c := range map[string]struct {
		cfg      holdfast.ConsumerConfig
		messages int
		takes    time.Duration
		want     int
	}{
		"a backlog":         {messages: 300, takes: call, want: 1},
		"a short burst":     {messages: 20, takes: call},
		"a few long calls":  {messages: 2, takes: time.Minute},
		"one key limits it": {cfg: holdfast.ConsumerConfig{Concurrency: 4, OrderBy: oneKey}, messages: 300, takes: call},
		"a queue in order":  {cfg: holdfast.ConsumerConfig{StrictOrder: true}, messages: 300, takes: call},
	} {
		t.Run(name, func(t *testing.T) {
			c.cfg.Handler = func(context.Context, *holdfast.Message) error {
				<-time.After(c.takes)
				return nil
			}
			withConsumer(t, c.cfg, func(tr *fixture) {
				tr.publish(bodies(c.messages)...)
				tr.advance(3 * time.Minute)
				if n := tr.count(holdfast.EventWarning); n != c.want {
					tr.Errorf("%d warnings, want %d", n, c.want)
				}
			})
		})
	}
}

package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
)

func TestParkedMessagesSayHowTheBrakeStands(t *testing.T) {
	t.Parallel()
	var s failingHandler
	cfg := holdfast.ConsumerConfig{Brake: brake.Config{Share: 0.5, Min: 4, Probe: time.Minute}, Concurrency: 1, Handler: s.handle}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish(bodies(20)...)
		tr.advance(90 * time.Second)
		var signs []string
		for _, m := range tr.parked() {
			signs = append(signs, m.Capture.Brake)
		}
		if !slices.Equal(signs, []string{"", "", broker.BrakeNear, broker.BrakeOn}) {
			tr.Errorf("the signs are %q", signs)
		}
	})
}

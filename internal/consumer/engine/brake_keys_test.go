package engine_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

func TestDefaultBrake_judges_the_service_by_its_keys(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		brokenKeys, healthyKeys int
		trips                   bool
	}{
		"one broken key":             {1, 1, false},
		"two broken keys among many": {2, 10, false},
		"the only key":               {1, 0, true},
		"most keys":                  {10, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := holdfast.ConsumerConfig{
				Policy: holdfast.Policy{Ladder: []time.Duration{time.Second, 2 * time.Second}},
				Brake:  new(verdictHandler).config().Brake,
				Handler: func(_ context.Context, m *holdfast.Message) error {
					if string(m.Body) == "broken" {
						return errNoTariff
					}
					return nil
				},
			}
			withBrakeOfSidecar(t, cfg, func(tr *fixture) {
				publish := func(body string, key int) {
					m := &broker.Message{Body: []byte(body), Headers: map[string]any{broker.HeaderOrderingKey: body + strconv.Itoa(key)}}
					if err := tr.broker.Publish(tr.Context(), broker.Target{Queue: queue}, m); err != nil {
						tr.Fatal(err)
					}
				}
				for second := range 120 {
					if tt.healthyKeys > 0 {
						publish("healthy", second%tt.healthyKeys)
					}
					for i := range 4 {
						publish("broken", (4*second+i)%tt.brokenKeys)
					}
					tr.advance(time.Second)
				}
				if b := tr.consumer.Books(); (tr.count(holdfast.EventBraked) > 0) != tt.trips || !tt.trips && b.Done != 120 {
					tr.Errorf("the brake has tripped %d times: %+v", tr.count(holdfast.EventBraked), b)
				}
			})
		})
	}
}

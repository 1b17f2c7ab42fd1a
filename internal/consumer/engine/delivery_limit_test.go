package engine_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestADeployGivesAPrefetchBackForFreeWhereTheBrokerCounts(t *testing.T) {
	t.Parallel()
	f := &fleet{options: countsAttempts, answer: failsUntil(0, nil)}
	f.run(t, func() {
		f.send(300, noTenant)
		f.advance(150 * callTime) // the first hundred open the prefetch
		f.cancel()
		f.advance(time.Second)
		c, err := holdfast.NewConsumer(f.broker, f.config)
		if err != nil {
			f.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
		defer cancel()
		err = c.Run(ctx)
		if r := f.wantDone(300, time.Second); r.charged > 0 || err != nil {
			f.Errorf("untried messages have spent attempts, or %v", err)
		}
	})
}

func TestALowDeliveryLimitDropsNothingInAnOutage(t *testing.T) {
	inGoAndSidecar(t, map[string]incident{"two": {deliveryLimit: 2}, "three": {deliveryLimit: 3}}, func(t *testing.T, i incident) {
		i.options = countsAttempts
		i.backlog = 60
		i.outage = 5 * time.Minute
		i.afterwards = 16 * time.Minute
		if r := i.play(t); r.goodLeft > 0 || r.goodParked > samplesOfTwo {
			t.Error("the broker has dropped messages, or too many are parked")
		}
	})
}

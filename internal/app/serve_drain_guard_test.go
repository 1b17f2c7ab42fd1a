package app

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// consumedDriver shows a consumer for a number of looks.
type consumedDriver struct {
	failures.Driver
	looks int
}

func (d *consumedDriver) Depth(context.Context, string) (broker.Depth, error) {
	if d.looks--; d.looks < 0 {
		return broker.Depth{}, nil
	}
	return broker.Depth{Consumers: 1}, nil
}

func (*consumedDriver) Drained(context.Context, string) (bool, error) { return false, nil }

func TestDrainGuard_refuses_only_a_consumer_that_stays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for looks, refused := range map[int]bool{2: false, 1000: true} {
			g := &drainGuard{served: &ServedBroker{}, driver: &consumedDriver{looks: looks}}
			if _, err := g.admit(t.Context(), g.watchConsumers("shop.parked")); (err != nil) != refused {
				t.Errorf("a consumer for %d looks: %v", looks, err)
			}
		}
	})
}

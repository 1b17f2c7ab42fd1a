package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// slowToCount is a broker that takes its time for each count.
type slowToCount struct {
	app.Broker
	delay time.Duration
}

func (b slowToCount) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	select {
	case <-time.After(b.delay):
		return b.Broker.Depth(ctx, queue)
	case <-ctx.Done():
		return broker.Depth{}, ctx.Err()
	}
}

func TestQueue_does_not_wait_for_a_broker_that_is_frozen_or_slow(t *testing.T) {
	t.Parallel()
	defer cmdutil.CatchSIGPIPE()() // the handling of signals cannot start inside synctest
	for name, c := range map[string]struct {
		delay time.Duration
		code  int
		want  string
	}{
		"frozen": {time.Hour, cmdutil.ExitUnreachable, "the broker did not answer"},
		"slow":   {8 * time.Second, cmdutil.ExitOK, "orders: ? failed, ? retrying, ? waiting\nnot checked: "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t)
				f.publishWork("orders")
				open := f.env.Open
				f.env.Open = func(ctx context.Context, cfg app.Config) (app.Broker, error) {
					b, err := open(ctx, cfg)
					return slowToCount{b, c.delay}, err
				}
				f.want(f.run("queue", "orders"), c.code, c.want, "holdfast queue --output json orders")
				f.want(f.run("queue", "--output", "json", "orders"), cmdutil.ExitOK, `"waiting":1`)
			})
		})
	}
}

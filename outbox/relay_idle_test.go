package outbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// slowOpenBroker takes a second to open an outlet.
type slowOpenBroker struct{ *fakeBroker }

func (b slowOpenBroker) Tools() broker.Tools {
	tools := b.fakeBroker.Tools()
	tools.Outlets = b
	return tools
}

func (b slowOpenBroker) OpenOutlet(ctx context.Context, destination string, notify func(broker.Notice)) (broker.Outlet, error) {
	<-time.After(time.Second)
	return b.fakeBroker.OpenOutlet(ctx, destination, notify)
}

// holdfast relay --until-idle would stop, and leave the rows.
func TestRelay_isNotIdleWhileADestinationOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		b.add("orders", "a", 3)
		b.start(func(c *RelayConfig) { c.Broker = slowOpenBroker{b.broker} })
		for range 50 {
			advanceTime(100 * time.Millisecond)
			if s := b.relay.Status(); s.State == RelayIdle && s.Books.Published == 0 {
				t.Error("the relay is idle, and rows wait")
				break
			}
		}
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		if s := b.relay.Status(); s.State != RelayIdle {
			t.Errorf("state is %s, want idle", s.State)
		}
		b.end()
	})
}

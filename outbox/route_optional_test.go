package outbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// refusingPublisher gives every message the same error.
type refusingPublisher struct{ err error }

func (p refusingPublisher) Publish(context.Context, broker.Target, *broker.Message) error {
	return p.err
}

func TestAnOptionalRouteForgivesOnlyTheLackOfASubscriber(t *testing.T) {
	for name, c := range map[string]struct {
		route       Route
		destination string
		err         error
		published   int64
	}{
		"no subscriber":   {Route{Optional: true}, "billing", optional.ErrNoSubscriber, 3},
		"the default":     {Route{}, "billing", optional.ErrNoSubscriber, 0},
		"a missing queue": {Route{Optional: true}, "", optional.ErrNoSubscriber, 0},
		"a deleted topic": {Route{Optional: true}, "billing", broker.ErrUnrouted, 0},
		"a full queue":    {Route{Optional: true}, "billing", broker.ErrRefused, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newRelayFixture(t)
				b.add(c.destination, "order", 3)
				b.start(slowPolling, func(cfg *RelayConfig) {
					cfg.Broker = refusingPublisher{c.err}
					cfg.Default = c.route
				})
				advanceTime(time.Minute)
				b.end()
				if n := b.relay.Status().Books; n.Published != c.published || n.Unrouted != c.published {
					t.Errorf("%+v", n)
				}
				for _, e := range b.events {
					if e.Kind == RelayRefused && (e.Text == noSubscriberAdvice) != (name == "the default") {
						t.Errorf("the warning says %q", e.Text)
					}
				}
			})
		})
	}
}

func TestARouteCannotDeclareWithoutADeclarer(t *testing.T) {
	_, err := NewRelay(RelayConfig{Outbox: newMemStore(), Broker: refusingPublisher{}, Routes: map[string]Route{"billing": {Declare: true}}})
	if err == nil {
		t.Error("the relay would never declare")
	}
}

package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestAFewOverdueRetriesGetTheRightCure(t *testing.T) {
	for name, c := range map[string]struct {
		change func(delay, source *management.Queue)
		cure   string
	}{
		"the source is well": {func(_, _ *management.Queue) {}, "restart the node"},
		"more arrive, and none leaves": {func(delay, _ *management.Queue) {
			delay.Totals.Published += 2
			delay.Messages += 2
			delay.Ready += 2
		}, "restart the node"},
		"the source is down": {func(_, source *management.Queue) { source.State = "down" }, "Start the nodes"},
		"the source is full": {func(_, source *management.Queue) {
			source.Arguments = management.Arguments{"x-max-length": 10.0, "x-overflow": "reject-publish"}
			source.Ready = 10
		}, "Make room"},
		"they are others each time": {func(delay, _ *management.Queue) { delay.Totals.Published += 50 }, ""},
	} {
		const delay = "holdfast.retry.1000.orders"
		f := healthyFacts()
		for _, q := range []*management.Queue{named(f.Before, delay), named(f.RabbitMQ, delay)} {
			q.DeadLetter = 1
			q.Messages = 1
			q.Ready = 0
			q.Totals.Published = 100
		}
		c.change(named(f.RabbitMQ, delay), named(f.RabbitMQ, "orders"))
		found := findUndeliverable(f)
		if text := fmt.Sprintf("%+v", found); (len(found) == 0) != (c.cure == "") || !strings.Contains(text, c.cure) || strings.Contains(text, "Bind") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

package doctor

import (
	"strings"
	"testing"
	"time"
)

func TestTheGrantsOfTheKeyedNamesAreAskedForWhereTheConsumerUsesThem(t *testing.T) {
	const plainNames = `^(orders.*|mail.*|holdfast|holdfast\.(return|unrouted|retry\.\d+\..*))$`
	for name, c := range map[string]struct {
		change func(*Facts)
		needs  bool
	}{
		"a queue with plain delay queues": {change: func(*Facts) {}},
		"the same with a new backoff":     {change: func(f *Facts) { f.Service.Rungs = []time.Duration{time.Hour} }},
		"the same that opts in":           {change: func(f *Facts) { f.Service.KeepRoutingKey = new(true) }, needs: true},
		"a queue with both":               {change: func(f *Facts) { exchange(f.RabbitMQ, "holdfast.return-keyed.orders", "fanout", nil) }, needs: true},
		"a new queue":                     {change: func(f *Facts) { f.Service.Queues = []string{"mail"} }, needs: true},
		"a new queue that opts out": {change: func(f *Facts) {
			f.Service.Queues = []string{"mail"}
			f.Service.KeepRoutingKey = new(false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthyFacts()
			f.RabbitMQ.Permissions[0].Configure = plainNames
			c.change(f)
			found := findMissingConsumerGrants(f)
			if (len(found) > 0) != c.needs {
				t.Fatalf("found %+v", found)
			}
			if c.needs && !strings.Contains(strings.Join(found[0].Remedy, " "), "keep_routing_key=false") {
				t.Errorf("the remedy is %q", found[0].Remedy)
			}
		})
	}
}

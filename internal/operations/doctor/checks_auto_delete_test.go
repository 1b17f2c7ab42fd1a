package doctor

import (
	"slices"
	"strings"
	"testing"
)

func TestAQueueThatEndsWithItsConsumerGetsNoAllClear(t *testing.T) {
	for name, c := range map[string]struct {
		queue              string
		durable, exclusive bool
		waiting            int64
		want               []Severity
	}{
		"a work queue with a backlog":   {queue: "requests", durable: true, waiting: 51, want: []Severity{Warning}},
		"the same after it was lost":    {queue: "requests", durable: true, want: []Severity{Warning}},
		"a transient one with backlog":  {queue: "requests", waiting: 51, want: []Severity{Info}},
		"an exclusive one with backlog": {queue: "updates", durable: true, exclusive: true, waiting: 51, want: []Severity{Info}},
		"an empty exclusive one":        {queue: "updates", durable: true, exclusive: true},
		"an empty one for replies":      {queue: "amq.gen-JzTY20BRgKO-HjmUJj0wLg", durable: true},
	} {
		f := healthyFacts()
		q := queue(f.RabbitMQ, c.queue, nil)
		q.Type, q.Durable, q.Exclusive, q.Delete = "classic", c.durable, c.exclusive, !c.exclusive
		q.Consumers, q.Ready, q.Messages = 1, c.waiting, c.waiting
		var got []Severity
		for _, found := range Examine(f).Findings {
			if found.ID == "HF009" && strings.Contains(found.Subject, c.queue) {
				got = append(got, found.Severity)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

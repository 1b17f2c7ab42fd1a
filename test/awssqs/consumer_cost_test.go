package awssqs

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
)

func TestServiceProbesOfAReceivingSessionShareOneLookup(t *testing.T) {
	t.Parallel()
	queue := newBacklog(t, 1).name()
	count := &callCounter{calls: map[string]int{}}
	session := attach(t, openWith(t, emulator(), patientWith(count)), broker.Subscription{Queue: queue})
	lookups := func() int {
		count.begin()
		for range 3 {
			noError(t, session.Probe(t.Context()))
		}
		return count.of(queue)["GetQueueAttributes"]
	}
	if got := lookups(); got != 3 {
		t.Errorf("%d lookups for 3 probes, although nothing else shows that the queue exists", got)
	}
	consume(t, session, 2)
	receive(t, session)
	if got := lookups(); got != 0 {
		t.Errorf("%d lookups beside answered receives", got)
	}
	noError(t, session.Pause(t.Context()))
	if got := lookups(); got != 3 {
		t.Errorf("%d lookups for 3 probes of a paused session", got)
	}
}

// BenchmarkConsumerRequests counts all requests of a consumer on its defaults, from its start to its stop.
func BenchmarkConsumerRequests(b *testing.B) {
	n := *benchMessages
	var rows []figure.Row
	for _, work := range []time.Duration{0, 2 * time.Millisecond} {
		name := fmt.Sprintf("a handler of %v: requests / messages", work)
		rows = append(rows, figure.Once(name, "", float64(requestsToConsume(b, n, work)), float64(n)).Most(0.3))
	}
	noError(b, figure.Report(rows))
}

func requestsToConsume(b *testing.B, n int, work time.Duration) int {
	queue := newBacklog(b, n)
	defer queue.want(b, 0)
	layer := newContractLayer(b, emulator(), behaviour{roundTrip: 2 * time.Millisecond})
	conf := settings(layer.url)
	conf.Lease = awssqs.DefaultLease
	driver, err := awssqs.Open(b.Context(), conf)
	noError(b, err)
	defer func() { noError(b, driver.Close()) }()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var handled atomic.Int64
	consumer, err := holdfast.NewConsumer(driver, holdfast.ConsumerConfig{
		Queue: queue.name(), Observer: holdfast.Observers(),
		Handler: func(context.Context, *holdfast.Message) error {
			<-time.After(work)
			if handled.Add(1) == int64(n) {
				stop()
			}
			return nil
		},
	})
	noError(b, err)
	noError(b, consumer.Run(ctx))
	return layer.count("")
}

//go:build slow

package jetstreamops

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestState_takes_no_failure_for_a_success(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fail   func(*nats.Msg)
		failed int64
	}{"exhausted": {nak, 9}, "terminated": {func(m *nats.Msg) { _ = m.Term() }, 3}} {
		t.Run(name, func(t *testing.T) {
			onEachVersion(t, func(s *site) {
				s.orders(nats.LimitsPolicy, threeDeliveries)
				driver := s.openDriver()
				look := func(q *queuestate.Queue, now time.Time) queuestate.Status {
					totals, err := driver.Sample(s.Context(), "ORDERS/billing")
					s.must(err)
					q.Observe(incident.Queue{Consumers: 1, Totals: &totals}, 0, now)
					status, _ := q.Judge(nil, now)
					return status
				}
				var before queuestate.Queue
				began := time.Now()
				look(&before, began)
				s.startService("billing", c.fail).wantDone(goodOrders)
				s.eventually("the counts are those of the service", func() bool {
					after := before
					status := look(&after, began.Add(time.Minute))
					return status.DonePerMinute == int64(len(goodOrders)) && status.FailedPerMinute == c.failed
				})
			})
		})
	}
}

func TestPause_knows_the_limits_of_stream_and_consumer(t *testing.T) {
	s := currentSite(t)
	_, err := s.js.AddStream(&nats.StreamConfig{Name: "ORDERS", MaxMsgs: 100, MaxAge: time.Hour})
	s.must(err)
	s.consumer("billing", nats.ConsumerConfig{InactiveThreshold: time.Hour})
	risks := queues.CheckPause(*queues.GatherForPause(s.Context(), s.openDriver(), nil, "ORDERS/billing"), nil)
	if len(risks) != 3 || risks[0].Code != queues.Overflow || risks[1].Code != queues.Expiry || risks[2].Code != queues.Limit {
		t.Error(risks)
	}
}

//go:build slow

package kafkaops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// consumeByBody runs a service that fails the messages whose body is "fail", and then lets them wait for an hour.
func (s *site) consumeByBody(queue string) (stop func()) {
	c, err := holdfast.NewConsumer(s.open(s.url), holdfast.ConsumerConfig{
		Queue: queue, Observer: holdfast.Observers(), Policy: holdfast.Policy{Ladder: []time.Duration{time.Hour}},
		Handler: func(_ context.Context, m *holdfast.Message) error {
			if string(m.Body) == "fail" {
				return errors.New("card declined")
			}
			return nil
		},
	})
	s.must(err)
	ctx, cancel := context.WithCancel(s.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := c.Run(ctx); err != nil && ctx.Err() == nil {
			s.Error(err)
		}
	}()
	stop = func() {
		cancel()
		<-ended
	}
	s.Cleanup(stop)
	return stop
}

func TestWork_that_was_published_to_the_name_of_a_queue_waits_and_is_done(t *testing.T) {
	t.Parallel()
	s := newSite(t, testenv.NeedKafka(t, "kafka4"))
	queue, driver := s.queue, s.driver
	sent := 0
	publish := func(n int, body string) {
		for range n {
			sent++
			s.must(driver.Publish(s.Context(), broker.Target{Queue: queue}, &broker.Message{ID: fmt.Sprint("m", sent), Body: []byte(body)}))
		}
	}
	// Each poll is a minute after the last one that fitted, so the rates are those of one stage.
	var record queuestate.Queue
	now := time.Now()
	await := func(what string, fits func(queuestate.Status) bool) (status queuestate.Status) {
		now = now.Add(time.Minute)
		defer func() {
			s.Logf("%s: %s, %d waiting, %d retrying, %d done, %d failed", what, status.State, status.Backlog, status.Retrying, status.DonePerMinute, status.FailedPerMinute)
		}()
		s.eventually(what, func() bool {
			totals, err := driver.Sample(s.Context(), queue)
			s.must(err)
			next := cloneRecord(s, record)
			next.Observe(incident.Queue{Ready: totals.Ready.Or(-1), Consumers: totals.Consumers.Or(-1), Totals: &totals}, 0, now)
			if status, _ = next.Judge(nil, now); !fits(status) {
				return false
			}
			record = next
			return true
		})
		return status
	}

	stop := s.consumeByBody(queue)

	await("the service runs", func(q queuestate.Status) bool { return q.Consumers > 0 })
	for range 5 { // longer than a queue may go without finishing anything
		publish(20, "order")
		status := await("all are done", func(q queuestate.Status) bool { return q.Backlog == 0 && q.DonePerMinute == 20 })
		if status.State != queuestate.Flowing || status.Retrying != 0 || status.FailedPerMinute != 0 {
			s.Fatalf("%+v", status)
		}
	}

	stop()
	publish(30, "order")
	await("30 wait", func(q queuestate.Status) bool { return q.Backlog == 30 && q.Retrying == 0 })
	s.run(0, "queue --output json "+queue, `"waiting":30,`, `"retrying":0,`)
	s.run(0, "parked "+queue, "0 failed, 0 retrying, 30 waiting", "!tried again")

	publish(2, "fail")
	stop = s.consumeByBody(queue)
	await("2 have failed", func(q queuestate.Status) bool { return q.Backlog == 0 && q.Retrying == 2 && q.FailedPerMinute == 2 })
	stop()
	publish(7, "order")
	s.run(0, "queue --output json "+queue, `"waiting":7,`, `"retrying":2,`, "card declined")
}

// cloneRecord passes a record through its stored form, as each poll of serve does.
func cloneRecord(s *site, record queuestate.Queue) (clone queuestate.Queue) {
	stored, err := json.Marshal(record)
	s.must(err)
	s.must(json.Unmarshal(stored, &clone))
	return clone
}

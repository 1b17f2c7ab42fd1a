//go:build servers

package kafkaops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var errCustomerIsDown = errors.New("the customer's server is down")

// produceKeys writes rounds of one record for each key to partition 0. They are old enough to count as late.
func (s *site) produceKeys(rounds int, keys ...string) {
	var records []*kgo.Record
	for _, key := range slices.Repeat(keys, rounds) {
		records = append(records, &kgo.Record{Topic: s.topic, Key: []byte(key), Value: []byte(key), Timestamp: time.Now().Add(-10 * time.Minute)})
	}
	s.produce(records...)
}

// consumeKeys starts a consumer whose handler does what a record's key begins with.
func (s *site) consumeKeys(backoff time.Duration) (c *holdfast.Consumer, stop func()) {
	return s.consumeKeysBy(nil, backoff)
}

func (s *site) consumeKeysBy(orderBy func(*holdfast.Message) string, backoff time.Duration) (c *holdfast.Consumer, stop func()) {
	c, err := holdfast.NewConsumer(s.open(s.url), holdfast.ConsumerConfig{
		OrderBy: orderBy,
		Queue:   s.queue, Observer: holdfast.Observers(), Policy: holdfast.Policy{Ladder: []time.Duration{backoff}, Hold: time.Hour},
		Handler: func(ctx context.Context, m *holdfast.Message) error {
			switch what, _, _ := strings.Cut(string(m.Body), "-"); what {
			case "fail":
				return errCustomerIsDown
			case "hold":
				return holdfast.Hold(errCustomerIsDown)
			case "hang":
				<-s.Context().Done()
			}
			return nil
		},
	})
	s.must(err)
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	s.Cleanup(stop)
	return c, stop
}

func (s *site) awaitCounts(failed, behindKey, ready int64) {
	s.Helper()
	s.eventually(fmt.Sprintf("%d have failed, with %d behind them, and %d are ready", failed, behindKey, ready), func() bool {
		t, err := s.driver.Sample(s.Context(), s.queue)
		return err == nil && t.DelayedOrHeld == failed && t.BehindKey == behindKey && t.Ready.Or(-1) == ready
	})
}

func TestBlockedKey_whose_records_were_deleted_is_reported(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceKeys(2000, "fail-anna", "good")
		_, stop := s.consumeKeys(time.Hour)
		s.awaitCounts(1, 1999, 0)
		stop()
		var below kadm.Offsets
		below.AddOffset(s.topic, 0, 1000, -1)
		_, err := s.admin.DeleteRecords(s.Context(), below)
		s.must(err)
		s.run(testenv.ExitOK, "queue $Q", "HF131", "offsets 0 to 999 of partition 0 were deleted")
	})
}

func TestBlockedKey_that_no_consumer_can_park_is_reported_before_it_expires(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produce(&kgo.Record{Topic: s.topic, Key: []byte("anna"), Value: []byte("fail"), Timestamp: time.Now().Add(-100 * time.Hour)})
		_, stop := s.consumeKeys(time.Hour)
		s.awaitCounts(1, 0, 0)
		stop()
		s.run(testenv.ExitOK, "queue $Q", "HF130", "!HF132")
		s.alter(s.topic, "retention.ms", fmt.Sprint((110 * time.Hour).Milliseconds()))
		s.run(testenv.ExitOK, "queue $Q", "HF132")
	})
}

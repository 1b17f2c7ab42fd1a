//go:build slow

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// tailLength is more records than a ledger can list one by one.
const tailLength = 2500

// The key of a record says what has become of the first one with that key. Its body is its number within the key.
var keysInPlace = []string{"parked", "woken", "delayed", "held", "done"}

// leaveRecordsInPlace leaves failed records that block their keys, with a long backlog behind the held one. An operator
// has answered two of them after the consumer has stopped.
func (k *kafkaDeployment) leaveRecordsInPlace() {
	k.createTopic(kafkaTopic, 1, map[string]*string{"retention.ms": new("-1")})
	var records []*kgo.Record
	add := func(key string, n int) {
		records = append(records, &kgo.Record{Topic: kafkaTopic, Key: []byte(key), Value: fmt.Append(nil, n)})
	}
	for n := range 2 {
		for _, key := range keysInPlace {
			add(key, n)
		}
	}
	for n := 2; n < tailLength; n++ {
		add("held", n)
	}
	add("done", 2)
	must(k.t, k.client.ProduceSync(k.t.Context(), records...).FirstErr())

	down := errors.New("the bank is down")
	verdicts := map[string]error{
		"parked":  holdfast.RetryAfter(down, 24*time.Hour),
		"woken":   holdfast.Hold(errors.New("the shop is closed")),
		"delayed": errors.New("not yet"),
		"held":    holdfast.Hold(down),
	}
	consumer := k.startConsumer(holdfast.ConsumerConfig{
		Concurrency: 2, Policy: holdfast.Policy{Ladder: []time.Duration{time.Minute}, Hold: time.Minute},
		Handler: func(_ context.Context, m *holdfast.Message) error { return verdicts[m.Origin.Key] },
	})
	testenv.Eventually(k.t, waitTimeout, "the consumer has passed the backlog", func() bool { return consumer.Books().Done == 3 })
	must(k.t, consumer.Stop(k.t.Context()))
	if ledger := k.offsets()[0].Ledger; !strings.HasPrefix(ledger, "holdfast2:") {
		k.t.Fatalf("the ledger has no tail: %s", ledger)
	}
	k.run(testenv.ExitOK, "resume --yes --error closed "+k.queue, "resumed 1")
	k.run(testenv.ExitOK, "park --yes "+k.queue+" 0@0", "when a consumer starts")
	k.save()
}

func TestRecordsInPlaceGoOnInTheirOrder(t *testing.T) {
	eachWith(t, "kafka-in-place.zip", func(t *testing.T, from string) {
		k := unpack(t, from, "kafka-in-place.zip").onOrderedKafka()
		k.load()
		want := map[string][]string{
			"parked":  {"1: attempt 1, lap 0"},
			"woken":   {"0: attempt 1, lap 1", "1: attempt 1, lap 0"},
			"delayed": {"0: attempt 2, lap 0", "1: attempt 1, lap 0"},
			"held":    {"0: attempt 1, lap 1"},
		}
		for n := 1; n < tailLength; n++ {
			want["held"] = append(want["held"], fmt.Sprint(n, ": attempt 1, lap 0"))
		}
		var mu sync.Mutex
		got := map[string][]string{}
		consumer := k.startConsumer(holdfast.ConsumerConfig{
			Concurrency: 2,
			Handler: func(_ context.Context, m *holdfast.Message) error {
				mu.Lock()
				defer mu.Unlock()
				got[m.Origin.Key] = append(got[m.Origin.Key], fmt.Sprintf("%s: attempt %d, lap %d", m.Body, m.Attempt, m.Lap))
				return nil
			},
		})
		testenv.Eventually(t, waitTimeout, "each record is settled", func() bool { return consumer.Books().Done >= tailLength+5 })
		must(t, consumer.Stop(t.Context()))
		for _, key := range keysInPlace {
			if !reflect.DeepEqual(got[key], want[key]) {
				t.Errorf("the key %s has had %d calls, want %d: %.300s", key, len(got[key]), len(want[key]), strings.Join(got[key], "; "))
			}
		}
		k.run(testenv.ExitOK, "parked --no-store "+k.queue, "1 failed", "the bank is down")
	})
}

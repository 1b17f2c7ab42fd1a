package lease

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// consumeInTens returns when the session has fetched all that it may.
func consumeInTens(t *testing.T, prefetch int, stock []string) *fakeTransport {
	b := newFakeTransport(t, Config{MaxFetch: 10}, stock...)
	if err := b.session.Consume(t.Context(), prefetch); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.session.Pause(context.Background()) }) // the fake records one release at a time
	time.Sleep(time.Second)
	return b
}

func TestAnAckWaitsOnlyIfThatHoldsNothingUp(t *testing.T) {
	for name, c := range map[string]struct {
		message                  string
		stock, prefetch, running int
		fate                     broker.Fate
		want                     bool
	}{
		"a backlog":               {"/m", 200, 100, 1, broker.FateDone, true},
		"one more to come":        {"/m", 2, 100, 2, broker.FateDone, true},
		"a lone message":          {"/m", 1, 100, 1, broker.FateDone, false},
		"a handler for each slot": {"/m", 200, 32, 32, broker.FateDone, false},
		"a small prefetch":        {"/m", 200, 5, 1, broker.FateDone, false},
		"an ordering key":         {"k/m", 200, 100, 1, broker.FateDone, false},
		"a copied message":        {"/m", 200, 100, 1, broker.FatePark, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := consumeInTens(t, c.prefetch, slices.Repeat([]string{c.message}, c.stock))
			d := b.receive(c.running)[0]
			got := !c.want
			b.end = func(done func(error)) {
				got = d.AckMayWait()
				done(nil)
			}
			d.Settle(broker.Settlement{Fate: c.fate}, func(error) {})
			if got != c.want {
				t.Errorf("%s: may wait: %t", name, got)
			}
		})
	}
}

package kafka

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestBatcher_sends_each_record_once_in_order_and_in_one_call(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*batcher)
		want []int64
	}{
		"when the batch is full":      {func(b *batcher) { b.add(&kgo.Record{Offset: 3}, 3, nil) }, []int64{1, 2, 3}},
		"before one that cannot wait": {func(b *batcher) { b.add(&kgo.Record{Offset: 3}, 1, nil) }, []int64{1, 2, 3}},
		"when hurried":                {(*batcher).flushEarly, []int64{1, 2}},
		"at a flush":                  {(*batcher).flush, []int64{1, 2}},
		"after the linger":            {func(*batcher) { <-time.After(batchLinger) }, []int64{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sent := make(chan []int64, 10)
				expect := func(want ...int64) {
					t.Helper()
					synctest.Wait()
					var got []int64
					if len(sent) > 0 {
						got = <-sent // all are sent in one call
					}
					if !slices.Equal(got, want) || len(sent) > 0 {
						t.Fatalf("sent %v and %d more batches, want %v", got, len(sent), want)
					}
				}
				b := newBatcher(func(records []outgoingRecord) {
					var offsets []int64
					for _, out := range records {
						offsets = append(offsets, out.record.Offset)
					}
					sent <- offsets
				})
				<-time.After(time.Hour)
				b.add(&kgo.Record{Offset: 1}, 3, nil)
				b.add(&kgo.Record{Offset: 2}, 3, nil)
				expect()
				c.then(b)
				expect(c.want...)
				<-time.After(time.Hour)
				expect()
			})
		})
	}
}

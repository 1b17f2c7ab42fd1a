package inbox_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/store"
)

func TestBatch_with_All_runs_the_rest_in_one_transaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 20
		b := membroker.New()
		defer b.Close()
		b.DeclareQueue("books")
		for i := range size {
			if err := b.Publish(t.Context(), broker.Target{Queue: "books"}, &holdfast.Message{ID: strconv.Itoa(i)}); err != nil {
				t.Fatal(err)
			}
		}
		var sizes []int
		batch := inbox.Batch[int]{
			NoRecords:   true,
			Transaction: func(_ context.Context, fn func(int, store.InboxTx) error) error { return fn(0, nil) },
			All: func(ctx context.Context, _ int, messages []*holdfast.Message) error {
				sizes = append(sizes, len(messages))
				if len(sizes) == 1 {
					holdfast.Fail(ctx, messages[size/2], errors.New("declined"))
				}
				return nil
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := holdfast.Consume(ctx, b, holdfast.ConsumerConfig{
			Queue: "books", Batch: holdfast.BatchConfig{Handler: batch.Handle, Size: size}, Observer: holdfast.Observers(),
		})
		if err != nil || len(sizes) != 3 || sizes[1] != size-1 || sizes[2] != 1 {
			t.Errorf("batches of %v: %v", sizes, err)
		}
	})
}

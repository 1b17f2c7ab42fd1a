package inbox_test

import (
	"context"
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

type deadlockError struct{}

func (deadlockError) Error() string    { return "deadlock detected" }
func (deadlockError) SQLState() string { return "40P01" }

// consumeWithDeadlocks works through 3,000 messages without keys. Each takes 10 ms, and a deadlock takes a second.
func consumeWithDeadlocks(t *testing.T, loses func(id string, rowsLocked, deadlocks int) bool) (books holdfast.Books, transactions, deadlocks int) {
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New()
		defer b.Close()
		b.DeclareQueue("books")
		for i := range 3000 {
			if err := b.Publish(t.Context(), broker.Target{Queue: "books"}, &holdfast.Message{ID: strconv.Itoa(i)}); err != nil {
				t.Fatal(err)
			}
		}
		batch := inbox.Batch[*int]{
			NoRecords: true,
			Transaction: func(_ context.Context, fn func(*int, store.InboxTx) error) error {
				transactions++
				return fn(new(int), nil)
			},
			Each: func(_ context.Context, rowsLocked *int, m *holdfast.Message) error {
				if loses(m.ID, *rowsLocked, deadlocks) {
					deadlocks++
					time.Sleep(time.Second)
					return deadlockError{}
				}
				*rowsLocked++
				time.Sleep(10 * time.Millisecond)
				return nil
			},
		}
		c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
			Queue: "books", Batch: holdfast.BatchConfig{Handler: batch.Handle}, Observer: holdfast.Observers(),
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if err := c.Run(ctx); err != nil {
			t.Fatal(err)
		}
		books = c.Books()
	})
	return books, transactions, deadlocks
}

func TestBatch_that_keeps_deadlocking_gives_way_to_single_messages(t *testing.T) {
	books, _, deadlocks := consumeWithDeadlocks(t, func(_ string, rowsLocked, _ int) bool { return rowsLocked > 0 })
	if books.Done != 3000 || books.Delayed > 0 || deadlocks > 4 {
		t.Errorf("%d deadlocks: %+v", deadlocks, books)
	}
}

func TestBatch_returns_after_a_deadlock_whose_victim_spends_no_attempt(t *testing.T) {
	books, transactions, _ := consumeWithDeadlocks(t, func(id string, _, deadlocks int) bool { return id == "500" && deadlocks < 3 })
	if books.Done != 3000 || books.Delayed > 0 || transactions > 300 {
		t.Errorf("%d transactions: %+v", transactions, books)
	}
}

func TestBatch_parks_a_message_that_always_deadlocks(t *testing.T) {
	books, _, _ := consumeWithDeadlocks(t, func(id string, _, _ int) bool { return id == "500" })
	if books.Done != 2999 || books.Parked != 1 {
		t.Errorf("%+v", books)
	}
}

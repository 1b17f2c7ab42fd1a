package inbox_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/store"
)

// errUnwanted would lose any other message than the one for which it is meant.
var errUnwanted = holdfast.Discard(errors.New("unwanted"))

func newFakeBatch() inbox.Batch[*tx] {
	s := newFakeStore()
	s.handled[key{"books", "old"}] = store.Handled{Consumer: "books", ID: "old"}
	return inbox.Batch[*tx]{Consumer: "books", Transaction: func(_ context.Context, fn func(*tx, store.InboxTx) error) error {
		return s.in(func(x *tx) error { return fn(x, x) })
	}}
}

func isUnwanted(m *holdfast.Message) bool { return m.ID == "unwanted" }

func discardEach(_ context.Context, _ *tx, m *holdfast.Message) error {
	if isUnwanted(m) {
		return errUnwanted
	}
	return nil
}

func discardAmongAll(_ context.Context, _ *tx, batch []*holdfast.Message) error {
	return holdfast.BatchErrors{slices.IndexFunc(batch, isUnwanted): errUnwanted}
}

// In each case, the message has another position when it is applied than in the consumer's batch.
func TestBatch_gives_a_verdict_to_its_own_message(t *testing.T) {
	each := newFakeBatch()
	each.Each = discardEach
	all := newFakeBatch()
	all.All = discardAmongAll
	for name, messages := range map[string][]*holdfast.Message{
		"sorted by key":       {{ID: "a", OrderingKey: "3"}, {ID: "b", OrderingKey: "2"}, {ID: "unwanted", OrderingKey: "1"}},
		"after a duplicate":   {{ID: "old"}, {ID: "a"}, {ID: "unwanted"}},
		"after a repeated id": {{ID: "a"}, {ID: "a"}, {ID: "unwanted"}},
	} {
		for form, batch := range map[string]inbox.Batch[*tx]{"Each": each, "All": all} {
			t.Run(form+"/"+name, func(t *testing.T) {
				failed, _ := errors.AsType[holdfast.BatchErrors](batch.Handle(t.Context(), messages))
				for i, want := range []error{batching.ErrRunAgain, batching.ErrRunAgain, errUnwanted} {
					if !errors.Is(failed[i], want) {
						t.Errorf("message %d (%s): got %v, want %v", i, messages[i].ID, failed[i], want)
					}
				}
			})
		}
	}
}

func TestBatch_gives_no_verdict_by_the_index_in_a_batch_that_All_has_reordered(t *testing.T) {
	batch := newFakeBatch()
	batch.All = func(ctx context.Context, x *tx, messages []*holdfast.Message) error {
		slices.Reverse(messages)
		return discardAmongAll(ctx, x, messages)
	}
	err := batch.Handle(t.Context(), []*holdfast.Message{{ID: "a"}, {ID: "unwanted"}})
	if failed, listed := errors.AsType[holdfast.BatchErrors](err); listed || err == nil {
		t.Errorf("got %v with the verdicts %v, want a failure of the whole batch", err, map[int]error(failed))
	}
}

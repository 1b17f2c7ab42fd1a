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

func discardAmongAll(ctx context.Context, _ *tx, batch []*holdfast.Message) error {
	slices.Reverse(batch)
	holdfast.Fail(ctx, batch[slices.IndexFunc(batch, isUnwanted)], errUnwanted)
	return nil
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
				failed := holdfast.BatchHandler(batch.Handle).Results(t.Context(), messages)
				for i, want := range []error{batching.ErrRunAgain, batching.ErrRunAgain, errUnwanted} {
					if !errors.Is(failed[i], want) {
						t.Errorf("message %d (%s): got %v, want %v", i, messages[i].ID, failed[i], want)
					}
				}
			})
		}
	}
}

func TestBatch_commits_no_record_of_a_marked_message(t *testing.T) {
	type each = func(context.Context, *tx, *holdfast.Message) error
	first := &holdfast.Message{ID: "a"}
	for name, c := range map[string]struct {
		each    each
		commits bool
	}{
		"no mark": {func(ctx context.Context, _ *tx, m *holdfast.Message) error { holdfast.Fail(ctx, m, nil); return nil }, true},
		"its own": {func(ctx context.Context, _ *tx, m *holdfast.Message) error {
			holdfast.Fail(ctx, m, errUnwanted)
			return nil
		}, false},
		"an earlier message": {func(ctx context.Context, _ *tx, m *holdfast.Message) error {
			if m != first {
				holdfast.Fail(ctx, first, errUnwanted)
			}
			return nil
		}, false},
		"a foreign message": {func(ctx context.Context, _ *tx, _ *holdfast.Message) error {
			holdfast.Fail(ctx, &holdfast.Message{ID: "other"}, errUnwanted)
			return nil
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			messages := []*holdfast.Message{first, {ID: "b"}}
			batch := newFakeBatch()
			batch.Each = c.each
			err := batch.Handle(t.Context(), messages) // without a consumer
			fresh := 0
			batch.Each = func(context.Context, *tx, *holdfast.Message) error { fresh++; return nil }
			if err := batch.Handle(t.Context(), messages); err != nil {
				t.Fatal(err)
			}
			if (err == nil) != c.commits || (fresh == 0) != c.commits {
				t.Errorf("got %v, and %d messages without a record", err, fresh)
			}
		})
	}
}

func TestOnce_keeps_no_record_of_a_message_that_its_function_marks(t *testing.T) {
	s := newFakeStore()
	handler := holdfast.BatchHandler(func(ctx context.Context, batch []*holdfast.Message) error {
		return s.in(func(x *tx) error {
			for _, m := range batch {
				_, _ = inbox.Once(ctx, x, "books", inbox.Of(m), func(ctx context.Context) error {
					holdfast.Fail(ctx, m, discardEach(ctx, x, m))
					return nil
				})
			}
			return nil
		})
	})
	errs := handler.Results(t.Context(), []*holdfast.Message{{ID: "a"}, {ID: "unwanted"}})
	_, hasGood := s.handled[key{"books", "a"}]
	_, hasMarked := s.handled[key{"books", "unwanted"}]
	if errs[0] != nil || !errors.Is(errs[1], errUnwanted) || !hasGood || hasMarked {
		t.Errorf("got %v with the records %v", errs, s.handled)
	}
}

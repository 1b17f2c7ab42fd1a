package storebackend

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// heldReadWait is how long a list waits for holdfast serve to read the hold queues. After that, the list uses the
// counts from serve's last poll, which lack the errors.
const heldReadWait = 30 * time.Second

// Unstored describes the failed messages that are still on their broker. It passes nil to [unstored.Of] if the hold
// queues were not read, so that serve's counts are used.
func (gs localGroups) Unstored(ctx context.Context, f failures.Filter) (unstored.Messages, error) {
	queueStates, err := localSources{gs.store.SourceQueues(), gs.store}.List(ctx)
	if err != nil {
		return unstored.Messages{}, err
	}
	queueSpellings, err := spellings.Load(ctx, gs.store)
	if err != nil {
		return unstored.Messages{}, err
	}
	// A topic in f also means its consumer groups, as it does for stored messages.
	f = unstored.WithGroups(f, queueStates, queueSpellings)
	if !unstored.MayBeHeld(queueStates) { // the hold queues are not worth reading
		return unstored.Of(f, queueStates, queueSpellings, nil), nil
	}
	readCtx, cancel := context.WithTimeout(ctx, heldReadWait)
	defer cancel()
	held, err := gs.store.Plans.CountHeld(readCtx, f)
	if err != nil { // fall back on the counts, and fail only if the command itself was cancelled
		return unstored.Of(f, queueStates, queueSpellings, nil), ctx.Err()
	}
	return unstored.Of(f, queueStates, queueSpellings, &unstored.Read{HeldCount: held}), nil
}

// Unstored turns an error into a note that the held messages were not counted, because reading them can take longer
// than a proxy waits, and the list of stored messages is still of use.
func (gs remoteGroups) Unstored(ctx context.Context, f failures.Filter) (unstored.Messages, error) {
	var page struct{ Unstored unstored.Messages }
	err := gs.api.Get(ctx, "failures", params("q", f, "size", 1, "unstored", true), &page)
	if err != nil {
		const note = "the console did not count the held messages: holdfast queue has their number"
		return unstored.Messages{Ungrouped: queues.CountFailed(queues.Uncounted), Notes: []string{note}}, ctx.Err()
	}
	return page.Unstored, nil
}

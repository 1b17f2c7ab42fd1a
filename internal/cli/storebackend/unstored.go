package storebackend

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// heldReadWait is how long a list waits for serve to read the holds. After that, serve's counts stand in.
const heldReadWait = 30 * time.Second

func (gs localGroups) Unstored(ctx context.Context, f failures.Filter) (unstored.Messages, error) {
	states, err := localSources{gs.store.SourceQueues(), gs.store}.List(ctx)
	if err != nil {
		return unstored.Messages{}, err
	}
	names, err := spellings.Load(ctx, gs.store)
	if err != nil {
		return unstored.Messages{}, err
	}
	f = unstored.WithGroups(f, states, names)
	if !unstored.MayBeHeld(states) {
		return unstored.Of(f, states, names, nil), nil
	}
	reading, cancel := context.WithTimeout(ctx, heldReadWait)
	defer cancel()
	held, err := gs.store.Plans.CountHeld(reading, f)
	if err != nil {
		return unstored.Of(f, states, names, nil), ctx.Err()
	}
	return unstored.Of(f, states, names, &unstored.Read{HeldCount: held}), nil
}

// Unstored takes an error for a gap, because an older console refuses the request.
func (gs remoteGroups) Unstored(ctx context.Context, f failures.Filter) (unstored.Messages, error) {
	var page struct{ Unstored unstored.Messages }
	err := gs.api.Get(ctx, "failures", params("q", f, "size", 1, "unstored", true), &page)
	if err != nil {
		const note = "the console did not count the held messages, perhaps because it runs an older Holdfast: holdfast queue has their number"
		return unstored.Messages{Ungrouped: queues.CountFailed(queues.Uncounted), Notes: []string{note}}, ctx.Err()
	}
	return page.Unstored, nil
}

package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

const (
	// pruneInterval is how often the records of a consumer are pruned. pruneCheckInterval is the longest that a process waits before
	// it checks whether pruning is due.
	pruneInterval      = 24 * time.Hour
	pruneCheckInterval = time.Hour

	// lastPrunedMark names the mark that records a consumer's last pruning. Its Time is when that happened. Its Sequence is
	// when the oldest message then parked or set aside began to wait, in Unix microseconds.
	lastPrunedMark = "holdfast: inbox pruned"
)

// KeepPruned prunes the records of consumer once a day, as [Prune] does, until ctx
// ends. Run it beside the consumer, in each of its processes. One of them prunes, and
// the others see in the database that it is done. Errors are logged,
// and KeepPruned tries again within the hour. If the removal itself has failed, it tries
// again the next day.
//
// It also remembers which messages were parked or set aside the day before. So a message
// that was given back but not consumed yet still has its record. For this reason, the first day
// removes nothing.
//
// If it can never work, KeepPruned returns an error of class [store.ErrConfig] at once.
// It returns nil when ctx has ended.
func KeepPruned(ctx context.Context, in store.Inbox, consumer string, r Retention) error {
	r = r.withDefaults()
	if err := r.check(in, consumer); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if _, err := PruneIfDue(ctx, in, consumer, r); err != nil && ctx.Err() == nil {
			cmp.Or(r.Logger, slog.Default()).WarnContext(ctx, "holdfast: inbox not pruned", "consumer", consumer, "error", err)
		}
		select {
		case <-time.After(pruneCheckInterval/2 + rand.N(pruneCheckInterval/2)):
		case <-ctx.Done():
		}
	}
	return nil
}

// PruneIfDue is one step of [KeepPruned], for a job that runs every hour or so. It returns how many records it has removed.
func PruneIfDue(ctx context.Context, in store.Inbox, consumer string, r Retention) (int, error) {
	r = r.withDefaults()
	if err := r.check(in, consumer); err != nil {
		return 0, err
	}
	was, err := in.Mark(ctx, consumer, lastPrunedMark)
	known := err == nil
	switch {
	case err != nil && !errors.Is(err, store.ErrNotFound):
		return 0, fmt.Errorf("asking when it was done last: %w", err)
	case known && time.Since(was.Time).Abs() < pruneInterval:
		return 0, nil
	}
	at, found, err := r.OldestParked(ctx)
	if err != nil {
		return 0, err
	}
	waits, waiting, err := oldestParkedOrAside(ctx, in, consumer, at, found)
	if err != nil {
		return 0, err
	}
	now := store.Mark{Time: time.Now()}
	if waiting {
		now.Sequence = waits.UnixMicro()
	}
	mine, err := claimPruning(ctx, in, consumer, was, now)
	if err != nil || !mine || !known { // on the first day, nobody knows what was parked the day before
		return 0, err
	}
	if yesterday := time.UnixMicro(was.Sequence); was.Sequence != 0 && (!waiting || yesterday.Before(waits)) {
		at = yesterday
		found = true
	}
	r.OldestParked = func(context.Context) (time.Time, bool, error) { return at, found, nil }
	return Prune(ctx, in, consumer, r)
}

// oldestParkedOrAside returns when the oldest message began to wait, whether it is parked (at, if found) or set aside in the same
// tables.
func oldestParkedOrAside(ctx context.Context, in store.Inbox, consumer string, at time.Time, found bool) (time.Time, bool, error) {
	s, ok := in.(store.SetAsides)
	if !ok {
		return at, found, nil
	}
	asides, err := s.Asides(ctx, store.AsideFilter{Consumer: consumer, Limit: 1})
	if err == nil && len(asides) > 0 && (!found || asides[0].At.Before(at)) {
		return asides[0].At, true, nil
	}
	return at, found, err
}

// claimPruning replaces the mark was with now, unless another process has changed it first.
func claimPruning(ctx context.Context, in store.Inbox, consumer string, was, now store.Mark) (mine bool, err error) {
	err = in.WithInbox(ctx, func(tx store.InboxTx) error {
		is, _, err := lockMark(ctx, tx, consumer, lastPrunedMark)
		mine = err == nil && is.Time.Equal(was.Time)
		if !mine {
			return err
		}
		return setMark(ctx, tx, consumer, lastPrunedMark, now)
	})
	return mine && err == nil, err
}

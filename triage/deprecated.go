package triage

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// Reasons returns the names of all reasons.
//
// Deprecated: Use [broker.Reasons].
func Reasons() []string {
	var names []string
	for _, r := range broker.Reasons() {
		names = append(names, string(r))
	}
	return names
}

// Redriven counts what [Redrive] has done.
//
// Deprecated: Use [ReplayAsides] and its [AsideOutcome].
type Redriven struct {
	Total int `json:"total"` // rows that the filter selected
	Moved int `json:"moved"` // messages that are back in their queue; their rows are removed
	Gone  int `json:"gone"`  // rows that somebody else has taken
}

// RedriveOptions select rows. Queue and ID mean the same as in [AsideOptions].
//
// Deprecated: Use [ReplayAsides] and its [AsideOptions].
type RedriveOptions struct {
	store.AsideFilter
	Queue string
	ID    string

	// Moved is called after each row. It may be nil.
	Moved func(Redriven)
}

// Redrive returns messages to their queues that a consumer has set aside in its database ([store.Aside]). It sends them
// one at a time and oldest first. It stops at the first copy that fails, and returns its error. That row stays.
//
// Deprecated: Use [ReplayAsides], which sends batches and goes on after a copy has failed.
func Redrive(ctx context.Context, s store.SetAsides, p broker.Publisher, o RedriveOptions) (id string, done Redriven, err error) {
	id = cmp.Or(o.ID, NewReplayID())
	rows, err := s.Asides(ctx, o.AsideFilter)
	if err != nil {
		return id, done, err
	}
	done.Total = len(rows)
	var failed error
	options := AsideOptions{
		Queue: o.Queue, ID: id,
		Failed: func(row string, err error) { failed = fmt.Errorf("%s: %w", row, err) },
	}
	plainPublisher := struct{ broker.Publisher }{p} // hides p's PublishMany, to avoid its setup for every single row
	veto := options.Risks.checkForPublisher(ctx, p)
	for i := range rows {
		_, ofRow, err := replayAsides(ctx, s, plainPublisher, rows[i:i+1], options, veto)
		done.Moved += ofRow.Moved
		done.Gone += ofRow.Gone
		if err := errors.Join(failed, err); err != nil {
			return id, done, err
		}
		if o.Moved != nil {
			o.Moved(done)
		}
	}
	return id, done, nil
}

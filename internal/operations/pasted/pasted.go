// Package pasted handles a search for text that a person has pasted from an error. Such text may contain code=51,
// which the filter language reads as a comparison. Only a list may guess what was meant: an operation that changes
// messages takes its filter as it is.
package pasted

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Reading is the other way to read a filter: its comparisons are text that the error must contain. It is zero if no
// message matches that way.
type Reading struct {
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
	// Listed is true if the original filter matches nothing, so a list should show the matches of Filter instead.
	Listed bool `json:"listed"`
	// Unchecked counts the messages for which the original comparisons could not be evaluated.
	Unchecked triage.Unchecked `json:"-"`
}

// Search is Search or List of [failures.Messages].
type Search func(context.Context, failures.Filter, failures.Paging) (failures.Found, error)

// Counter is the part of [failures.Messages] that counts.
type Counter interface {
	Count(context.Context, failures.Filter) (failures.Count, error)
}

// Resolve tries both readings of f. The comparisons win, and Listed is false, if they match anything or if their search
// runs out of time.
func Resolve(ctx context.Context, messages Counter, f failures.Filter, search Search) (Reading, error) {
	asText := failures.Filter(filter.AsErrorText(string(f)))
	// States is called only to validate the new filter.
	if _, invalid := asText.States(); asText == f || invalid != nil { // f has no comparison, or the new filter is too long
		return Reading{}, nil
	}
	inErrors, err := messages.Count(ctx, asText)
	if err != nil || inErrors.N == 0 {
		return Reading{}, err
	}
	byComparison, err := search(ctx, f, failures.Paging{Size: 1})
	matchesNothing := len(byComparison.Items) == 0 && byComparison.Next == 0 // Next is set if the search has not finished
	return Reading{Filter: asText, Count: inErrors, Listed: matchesNothing, Unchecked: byComparison.Unchecked}, err
}

// Package pasted decides whether a part of a search such as code=51 is a comparison, or was pasted from an error.
// Only a list may guess like this: whatever changes messages takes its filter as it is.
package pasted

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Reading is a filter with its comparisons read as the text of an error. It is zero if that finds nothing.
type Reading struct {
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
	// Listed is true if the comparisons match nothing, so that a list shows these messages instead.
	Listed bool `json:"listed"`
	// Unchecked is what the comparisons could not judge.
	Unchecked triage.Unchecked `json:"-"`
}

// Search is Search or List of [failures.Messages].
type Search func(context.Context, failures.Filter, failures.Paging) (failures.Found, error)

// Counter is the part of [failures.Messages] that counts.
type Counter interface {
	Count(context.Context, failures.Filter) (failures.Count, error)
}

// Resolve lets the comparison win if it matches anything, or if search runs out of time.
func Resolve(ctx context.Context, messages Counter, f failures.Filter, search Search) (Reading, error) {
	text := failures.Filter(filter.AsErrorText(string(f)))
	if _, invalid := text.States(); text == f || invalid != nil { // it may have become too long
		return Reading{}, nil
	}
	inErrors, err := messages.Count(ctx, text)
	if err != nil || inErrors.N == 0 {
		return Reading{}, err
	}
	compared, err := search(ctx, f, failures.Paging{Size: 1})
	return Reading{text, inErrors, len(compared.Items) == 0 && compared.Next == 0, compared.Unchecked}, err
}

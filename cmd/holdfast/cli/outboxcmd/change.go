package outboxcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// The commands that change rows of a service's database share these helpers, which apply a change in batches, and
// describe its result.

// changeBatchSize is how many rows one transaction changes.
const changeBatchSize = 1000

// changeByID applies change to the rows that the operator has agreed to, by their ids, and returns how many it has
// changed. The original filter would select other rows by now, because ages move on while a person reads the question.
func changeByID(ctx context.Context, rows []store.Row, change func(context.Context, store.Filter) (int, error)) (int, error) {
	changed := 0
	for batch := range slices.Chunk(rows, changeBatchSize) {
		f := store.Filter{Limit: len(batch)}
		for i := range batch {
			f.IDs = append(f.IDs, batch[i].ID)
		}
		n, err := change(ctx, f)
		if err != nil {
			return changed, fmt.Errorf("after %d of %s: %w", changed, textfmt.Count(len(rows), "row"), err)
		}
		changed += n
	}
	return changed, nil
}

// rowsResult is the result of a change in --output json. Moved counts the rows that were changed or removed, and Left
// the selected ones that were not.
type rowsResult struct {
	Type  string `json:"type"` // always "result"
	Verb  string `json:"verb"`
	Moved int    `json:"moved"`
	Left  int    `json:"left"`
}

// movedMeanwhileSuffix mentions the n listed rows that the command did not change, because their state had changed
// since.
func movedMeanwhileSuffix(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf("; %d moved meanwhile", n)
}

// These are the last two arguments of PrintResult, which fails the command if either is above 0: how many selected rows
// it has not changed, and how many of the given ids it has not found.
const (
	noneKept    = 0
	noneMissing = 0
)

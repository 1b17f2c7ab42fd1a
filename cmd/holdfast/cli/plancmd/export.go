package plancmd

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
)

func writePlansCSV(ctx context.Context, session *storesession.Session, limit int) error {
	return session.WriteCSV(limit, func(w *csvlist.Writer) error {
		return csvlist.Plans(w, func(p failures.Paging) (failures.Page[failures.Plan], error) { return session.Plans.List(ctx, p) })
	})
}

// writeItemsCSV lists the messages of a plan, each with what has become of it. troubled keeps only those that were
// refused, have failed or were in doubt.
func writeItemsCSV(ctx context.Context, v *View, onlyTroubled bool, limit int) error {
	return v.WriteCSV(limit, func(w *csvlist.Writer) error {
		return csvlist.Items(w, func(at failures.Paging) (failures.Page[failures.Item], error) {
			return v.Plans.Items(ctx, v.Plan.ID, onlyTroubled, at)
		})
	})
}

// ExportItems writes exactly the messages of the plan to a new file.
func (v *View) ExportItems(ctx context.Context, file string) error {
	var numbers []int64
	const onlyTroubled = false
	for page := (failures.Paging{Size: storebackend.MaxPageSize}); ; {
		found, err := v.Plans.Items(ctx, v.Plan.ID, onlyTroubled, page)
		if err != nil {
			return err
		}
		for _, item := range found.Items {
			numbers = append(numbers, item.Number)
		}
		page.From = found.Next
		if page.From == 0 { // that was the last page
			slices.Sort(numbers)
			return v.ExportNumbers(ctx, v.Plan.Filter, numbers, storesession.ExportOptions{File: file, Why: v.Plan.Why})
		}
	}
}

package plancmd

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
)

func writePlansCSV(ctx context.Context, d *storesession.Session, limit int) error {
	return d.WriteCSV(limit, func(w *csvlist.Writer) error {
		return csvlist.Plans(w, func(p failures.Paging) (failures.Page[failures.Plan], error) { return d.Plans.List(ctx, p) })
	})
}

func writeItemsCSV(ctx context.Context, p *View, troubled bool, limit int) error {
	return p.WriteCSV(limit, func(w *csvlist.Writer) error {
		return csvlist.Items(w, func(at failures.Paging) (failures.Page[failures.Item], error) {
			return p.Plans.Items(ctx, p.Plan.ID, troubled, at)
		})
	})
}

// ExportItems writes exactly the messages of the plan to a new file.
func (p *View) ExportItems(ctx context.Context, file string) error {
	var numbers []int64
	for page := (failures.Paging{Size: 1000}); ; {
		found, err := p.Plans.Items(ctx, p.Plan.ID, false, page)
		if err != nil {
			return err
		}
		for _, item := range found.Items {
			numbers = append(numbers, item.Number)
		}
		page.From = found.Next
		if page.From == 0 {
			slices.Sort(numbers)
			return p.ExportNumbers(ctx, p.Plan.Filter, numbers, file, p.Plan.Why)
		}
	}
}

package storecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Export writes the messages that r selects to a new file, or to stdout if file is empty.
func (d *Session) Export(ctx context.Context, r failures.Request, file, why string) error {
	d.Notef("selects %s", render.Printable(r.Filter.Describe(d.Snapshot.At)))
	numbers, left, err := d.selectNumbers(ctx, r)
	if err == nil {
		err = d.export(ctx, r.Filter, numbers, file, why)
	}
	if err == nil && file != "" {
		d.emitIfJSON(withUnchecked(map[string]any{"type": "result", "verb": "exported", "moved": len(numbers)}, left))
	}
	return err
}

// SelectNumbers returns the oldest messages that match, and warns of those that the filter could not check.
func SelectNumbers(ctx context.Context, d *Session, f failures.Filter, limit int) ([]int64, triage.Unchecked, error) {
	return d.selectNumbers(ctx, failures.Request{Filter: f, Limit: limit})
}

func (d *Session) selectNumbers(ctx context.Context, r failures.Request) ([]int64, triage.Unchecked, error) {
	ctx, set := unchecked.Collect(ctx)
	ctx, clearProgress := d.ShowSearch(ctx)
	numbers, err := d.Messages.Numbers(ctx, r.Filter, r.Limit)
	clearProgress()
	left := triage.Unchecked(set.Count())
	warnUnchecked(d.Runtime, left)
	return numbers, left, err
}

func withUnchecked(result map[string]any, u triage.Unchecked) map[string]any {
	if u.Count > 0 {
		result["unchecked"] = u
	}
	return result
}

// ExportItems writes exactly the messages of the plan to a new file.
func (p *PlanView) ExportItems(ctx context.Context, file string) error {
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
			return p.export(ctx, p.Plan.Filter, numbers, file, p.Plan.Why)
		}
	}
}

func (d *Session) export(ctx context.Context, f failures.Filter, numbers []int64, file, why string) error {
	if len(numbers) == 0 {
		d.Notef("nothing to export")
		return nil
	}
	done, err := d.writeExport(ctx, f, numbers, file, d.AuditAction(why))
	if err != nil {
		return err
	}
	if done.Masked > 0 {
		d.Warnf("the console has left hidden values out of %s. holdfast import does not publish those", textfmt.Count(done.Masked, "message"))
	}
	if done.Written < len(numbers) {
		return cmdutil.Incomplete(fmt.Sprintf("exported only %d of %d messages: the others have left the store meanwhile", done.Written, len(numbers)))
	}
	d.Notef("exported %s", textfmt.Count(done.Written, "message"))
	return nil
}

func (d *Session) writeExport(ctx context.Context, f failures.Filter, numbers []int64, file string, by failures.Act) (Exported, error) {
	if file == "" {
		return d.Messages.Export(ctx, textfmt.TerminalJSON(d.Stdout), f, numbers, by)
	}
	out, err := cmdutil.CreatePrivateFile(file)
	if err != nil {
		return Exported{}, err
	}
	done, err := d.Messages.Export(ctx, out, f, numbers, by)
	if err != nil && done.Written == 0 { // an empty file would block the next try
		return done, errors.Join(err, out.Close(), os.Remove(file))
	}
	return done, errors.Join(err, out.Sync(), out.Close())
}

package storecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
	"github.com/holdfast-mq/holdfast/internal/unchecked"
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
		if page.From = found.Next; page.From == 0 {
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
	if err := d.Messages.LogExport(ctx, f, int64(len(numbers)), d.AuditAction(why)); err != nil {
		return err
	}
	if file == "" {
		return d.writeMessages(ctx, textfmt.TerminalJSON(d.Stdout), numbers)
	}
	out, err := cmdutil.CreatePrivateFile(file)
	if err != nil {
		return err
	}
	return errors.Join(d.writeMessages(ctx, out, numbers), out.Sync(), out.Close())
}

func (d *Session) writeMessages(ctx context.Context, w io.Writer, numbers []int64) error {
	lines, written := json.NewEncoder(w), 0
	lines.SetEscapeHTML(false)
	for some := range slices.Chunk(numbers, 500) {
		err := d.Messages.Each(ctx, NumberFilter(some...).And("state", "all"), func(number int64, m *broker.Stored) error {
			m.Position, written = int(number)-1, written+1
			return lines.Encode(triage.NewEntry(m, triage.Detail{Headers: true, Body: true}))
		})
		if err != nil {
			return err
		}
	}
	if written < len(numbers) {
		return cmdutil.Incomplete(fmt.Sprintf("exported only %d of %d messages: the others have left the store meanwhile", written, len(numbers)))
	}
	d.Notef("exported %s", textfmt.Count(written, "message"))
	return nil
}

package storesession

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
)

// Export writes the messages that r selects to a new file, or to stdout if file is empty.
func (d *Session) Export(ctx context.Context, r failures.Request, file, why string) error {
	d.Notef("selects %s", render.Printable(r.Filter.Describe(d.Snapshot.At)))
	numbers, left, err := d.SelectNumbers(ctx, r.Filter, r.Limit)
	if err == nil {
		err = d.ExportNumbers(ctx, r.Filter, numbers, file, why)
	}
	if err == nil && file != "" {
		d.EmitIfJSON(WithUnchecked(map[string]any{"type": "result", "verb": "exported", "moved": len(numbers)}, left))
	}
	return err
}

// ExportNumbers is [Session.Export] for messages of f that are already selected.
func (d *Session) ExportNumbers(ctx context.Context, f failures.Filter, numbers []int64, file, why string) error {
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

func (d *Session) writeExport(ctx context.Context, f failures.Filter, numbers []int64, file string, by failures.Act) (storebackend.Exported, error) {
	if file == "" {
		return d.Messages.Export(ctx, textfmt.TerminalJSON(d.Stdout), f, numbers, by)
	}
	out, err := cmdutil.CreatePrivateFile(file)
	if err != nil {
		return storebackend.Exported{}, err
	}
	done, err := d.Messages.Export(ctx, out, f, numbers, by)
	if err != nil && done.Written == 0 { // an empty file would block the next try
		return done, errors.Join(err, out.Close(), os.Remove(file))
	}
	return done, errors.Join(err, out.Sync(), out.Close())
}

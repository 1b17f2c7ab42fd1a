package storesession

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// ExportOptions say how stored messages are exported.
type ExportOptions struct {
	File          string // a new file, or empty for stdout
	Why           string // the reason for the audit log
	WithoutHidden bool   // a console may leave out hidden values
}

// Export writes the stored messages that request selects as JSON lines.
func (s *Session) Export(ctx context.Context, request failures.Request, o ExportOptions) error {
	s.Notef("selects %s", render.Printable(request.Filter.Describe(s.Snapshot.At)))
	numbers, unchecked, err := s.SelectNumbers(ctx, request.Filter, request.Limit)
	if err == nil {
		err = s.ExportNumbers(ctx, request.Filter, numbers, o)
	}
	if err == nil && o.File != "" {
		s.EmitIfJSON(withUnchecked(map[string]any{"type": "result", "verb": "exported", "moved": len(numbers)}, unchecked))
	}
	return err
}

// ExportNumbers is [Session.Export] for messages that were already selected by f, and are given by their numbers in the
// store.
func (s *Session) ExportNumbers(ctx context.Context, f failures.Filter, numbers []int64, o ExportOptions) error {
	if len(numbers) == 0 {
		s.Notef("nothing to export")
		return nil
	}
	done, err := s.writeExport(ctx, f, numbers, o)
	if err != nil {
		return err
	}
	if done.Masked > 0 {
		s.Notef("the console has left hidden values out of %s. holdfast import does not publish those", textfmt.Count(done.Masked, "message"))
	}
	if done.Written < len(numbers) {
		return cmdutil.Incomplete(fmt.Sprintf("exported only %d of %d messages: the others have left the store meanwhile", done.Written, len(numbers)))
	}
	s.Notef("exported %s", textfmt.Count(done.Written, "message"))
	return nil
}

func (s *Session) writeExport(ctx context.Context, f failures.Filter, numbers []int64, o ExportOptions) (storebackend.Exported, error) {
	by := s.AuditAction(o.Why)
	if o.File == "" {
		return s.Messages.Export(ctx, textfmt.TerminalJSON(s.Stdout), f, numbers, o.WithoutHidden, by)
	}
	out, err := cmdutil.CreatePrivateFile(o.File)
	if err != nil {
		return storebackend.Exported{}, err
	}
	done, err := s.Messages.Export(ctx, out, f, numbers, o.WithoutHidden, by)
	if err != nil && done.Written == 0 { // an empty file would block the next try
		return done, errors.Join(err, out.Close(), os.Remove(o.File))
	}
	return done, errors.Join(err, out.Sync(), out.Close())
}

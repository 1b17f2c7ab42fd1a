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

// Export writes the stored messages that request selects as JSON lines to a new file, or to stdout if file is empty.
// why is the reason for the audit log.
func (s *Session) Export(ctx context.Context, request failures.Request, file, why string) error {
	s.Notef("selects %s", render.Printable(request.Filter.Describe(s.Snapshot.At)))
	numbers, unchecked, err := s.SelectNumbers(ctx, request.Filter, request.Limit)
	if err == nil {
		err = s.ExportNumbers(ctx, request.Filter, numbers, file, why)
	}
	if err == nil && file != "" {
		s.EmitIfJSON(withUnchecked(map[string]any{"type": "result", "verb": "exported", "moved": len(numbers)}, unchecked))
	}
	return err
}

// ExportNumbers is [Session.Export] for messages that were already selected by f, and are given by their numbers in the
// store.
func (s *Session) ExportNumbers(ctx context.Context, f failures.Filter, numbers []int64, file, why string) error {
	if len(numbers) == 0 {
		s.Notef("nothing to export")
		return nil
	}
	done, err := s.writeExport(ctx, f, numbers, file, s.AuditAction(why))
	if err != nil {
		return err
	}
	if done.Masked > 0 {
		s.Warnf("the console has left hidden values out of %s. holdfast import does not publish those", textfmt.Count(done.Masked, "message"))
	}
	if done.Written < len(numbers) {
		return cmdutil.Incomplete(fmt.Sprintf("exported only %d of %d messages: the others have left the store meanwhile", done.Written, len(numbers)))
	}
	s.Notef("exported %s", textfmt.Count(done.Written, "message"))
	return nil
}

func (s *Session) writeExport(ctx context.Context, f failures.Filter, numbers []int64, file string, by failures.Act) (storebackend.Exported, error) {
	if file == "" {
		return s.Messages.Export(ctx, textfmt.TerminalJSON(s.Stdout), f, numbers, by)
	}
	out, err := cmdutil.CreatePrivateFile(file)
	if err != nil {
		return storebackend.Exported{}, err
	}
	done, err := s.Messages.Export(ctx, out, f, numbers, by)
	if err != nil && done.Written == 0 { // an empty file would block the next try
		return done, errors.Join(err, out.Close(), os.Remove(file))
	}
	return done, errors.Join(err, out.Sync(), out.Close())
}

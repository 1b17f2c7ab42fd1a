package storecmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
)

// NewErase returns the command holdfast erase.
func NewErase(r *cmdutil.Runtime) *cobra.Command {
	var db Flags
	var yes bool
	var why string
	cmd := &cobra.Command{
		Use:     "erase",
		Short:   "Erase one customer's data from the failure store; reads the value from stdin",
		Example: "  holdfast erase\n  holdfast erase --yes --why 'request 118'",
		Args:    cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, d *Session, _ []string) error {
			d.Notef("reading the value from stdin; if you type it, end with Enter and Ctrl-D")
			value, err := io.ReadAll(io.LimitReader(r.Stdin, 4096))
			if err != nil {
				return err
			}
			var e failures.Erasure
			if yes {
				e, err = d.Erase(ctx, string(value), d.AuditAction(why))
			} else {
				e, err = d.PreviewErase(ctx, string(value))
			}
			if err == nil {
				d.printErasure(e)
			}
			return err
		}),
	}
	db.Add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "erase for good; without it, you get a preview")
	cmd.Flags().StringVar(&why, "why", "", "the `REASON`, for the audit log")
	return cmd
}

func (d *Session) printErasure(e failures.Erasure) {
	if d.JSON() {
		d.emitIfJSON(struct {
			lineType
			failures.Erasure
		}{lineType{"erasure"}, e})
		return
	}
	verb := "With --yes, this erases"
	if e.Erased {
		verb = "Erased"
	}
	d.printf("%s %s, and the value in %s.", verb, textfmt.Count(len(e.Messages), "message"), textfmt.Count(e.Texts, "other text"))
	d.printf("First messages: %v", e.Messages[:min(len(e.Messages), 20)])
	d.printf("Plans that this cancels: %v", e.Cancelled)
	d.printf("Bodies that could not be read: %d", e.Unreadable)
	d.printf("The value may remain in %s.", strings.Join(e.Remains, "; "))
}

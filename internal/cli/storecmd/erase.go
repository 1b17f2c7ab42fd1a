package storecmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
)

// NewErase returns the command holdfast erase.
func NewErase(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var yes bool
	var field, why, hash string
	cmd := &cobra.Command{
		Use:     "erase",
		Short:   "Erase one customer's data from the failure store; reads the value from stdin",
		Example: "  holdfast erase\n  holdfast erase --field body.customer.id\n  holdfast erase --yes --why 'request 118'",
		Args:    cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error {
			d.NoteConsole()
			value, err := readErasedValue(ctx, d)
			if err != nil {
				return err
			}
			if yes {
				return eraseValue(ctx, d, field, value, hash, why)
			}
			return previewErasure(ctx, d, field, value, why)
		}),
	}
	db.Add(cmd)
	cmd.Flags().StringVar(&field, "field", "", "erase only messages with the value in this `FIELD`, such as body.customer.id or header.tenant")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "erase for good; without it, you get a preview")
	cmd.Flags().StringVar(&why, "why", "", "the `REASON`, for the audit log")
	cmd.Flags().StringVar(&hash, "hash", "", "with --yes, erase nothing unless it matches the preview with this `HASH`")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("field") && strings.TrimSpace(field) == "" {
			return cmdutil.Usagef("--field is empty: give one such as body.customer.id")
		}
		if cmd.Flags().Changed("hash") && hash == "" {
			return cmdutil.Usagef("--hash is empty: give the one from the preview")
		}
		return nil
	}
	return cmd
}

func readErasedValue(ctx context.Context, d *storesession.Session) (string, error) {
	if d.StdinTerminal {
		return d.Ask(ctx, "Address or id to erase:"), ctx.Err()
	}
	value, err := io.ReadAll(io.LimitReader(d.Stdin, 4096))
	return string(value), err
}

// previewErasure goes on to erase if a person at a terminal agrees.
func previewErasure(ctx context.Context, d *storesession.Session, field, value, why string) error {
	e, err := d.PreviewEraseByField(ctx, field, value)
	if err != nil {
		return err
	}
	printErasure(d, e)
	if !d.StdinTerminal {
		d.Notef("nothing was erased; to erase this, add --yes --hash %s", e.Hash)
		return nil
	}
	if err := d.Confirm(ctx, "Erase for good?"); err != nil {
		return err
	}
	return eraseValue(ctx, d, field, value, e.Hash, why)
}

func eraseValue(ctx context.Context, d *storesession.Session, field, value, hash, why string) error {
	if hash == "" {
		d.Notef("without --hash, this also erases messages that arrived after any preview")
	}
	e, err := d.EraseByField(ctx, field, value, hash, d.AuditAction(why))
	if err == nil {
		printErasure(d, e)
	}
	return err
}

func printErasure(d *storesession.Session, e failures.Erasure) {
	if d.JSON() {
		d.EmitIfJSON(struct {
			storesession.LineType
			failures.Erasure
		}{storesession.LineType{Type: "erasure"}, e})
		return
	}
	verb := "This erases"
	if e.Erased {
		verb = "Erased"
	}
	d.Printf("%s %s, and the value in %s.", verb, textfmt.Count(len(e.Messages), "message"), textfmt.Count(e.Texts, "other text"))
	if len(e.Messages) > 0 {
		d.Printf("First messages: %v", e.Messages[:min(len(e.Messages), 20)])
	}
	if len(e.Cancelled) > 0 {
		d.Printf("Plans that this cancels: %v", e.Cancelled)
	}
	d.Printf("Bodies that could not be read: %d%s", e.Unreadable, render.UnlessZero(". They stay, and may have the value. Cause: ", render.Printable(e.UnreadableCause)))
	d.Printf("The value may remain in %s.", strings.Join(e.Remains, "; "))
}

package storecmd

import (
	"context"
	"errors"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/text/unicode/norm"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// NewErase returns the command holdfast erase, which deletes the stored messages that contain a value, such as a
// customer's address. A preview prints a hash of what it has found. Given that hash, the command erases nothing if the
// matches have changed since.
func NewErase(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var skipPreview bool
	var request failures.ErasureRequest
	var why, hash string
	cmd := &cobra.Command{
		Use:   "erase",
		Short: "Erase one customer's data from the failure store; reads the value from stdin",
		Long: "Erase deletes the stored messages that have a value, such as an address, and takes the value out of groups,\n" +
			"plans and the audit log. It reads the value from stdin.\n\n" +
			"Serve checks the failed messages that are still on a broker. If some have the value, or a message could not\n" +
			"be checked, the erasure is incomplete: it names the next step, and exits with 1.\n\n" +
			"It is also incomplete while a message may have the value, as in a file name. Erase lists those messages.\n" +
			"Read them, and name each in --also or in --keep.\n\n" +
			"With --field, only that field counts. If no message has it, the erasure is incomplete, unless you pass\n" +
			"--accept-missing-field.\n\n" +
			"The value needs at least three bytes, unless you give --field. There is no undo. If an erasure is\n" +
			"interrupted, run it again.",
		Example: "  holdfast erase\n  holdfast erase --field body.customer.id\n  holdfast erase --also 17 --keep 18,21\n  holdfast erase --yes --why 'request 118'",
		Args:    cmdutil.NoArgs,
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, _ []string) error {
			session.NoteConsole() // tells the user if the change goes through a console
			var err error
			if request.Value, err = readValueToErase(ctx, session); err != nil {
				return err
			}
			if skipPreview {
				return eraseValue(ctx, session, request, hash, why)
			}
			return previewErasure(ctx, session, request, why)
		}),
	}
	db.Add(cmd)
	cmd.Flags().StringVar(&request.Field, "field", "", "erase only messages with the value in this `FIELD`, such as body.customer.id or header.tenant")
	cmd.Flags().BoolVar(&request.AcceptMissingField, "accept-missing-field", false, "count the erasure as complete although no message has the field")
	cmd.Flags().StringSliceVar(&request.Also, "also", nil, "the uncertain messages with these `NAMES` are this customer's, so erase them too")
	cmd.Flags().StringSliceVar(&request.Keep, "keep", nil, "confirm that the uncertain messages with these `NAMES` are somebody else's")
	cmd.Flags().BoolVarP(&skipPreview, "yes", "y", false, "erase for good; without it, you get a preview")
	cmd.Flags().StringVar(&why, "why", "", "the `REASON`, for the audit log")
	cmd.Flags().StringVar(&hash, "hash", "", "with --yes, erase nothing unless it matches the preview with this `HASH`")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("field") && strings.TrimSpace(request.Field) == "" {
			return cmdutil.Usagef("--field is empty: give one such as body.customer.id")
		}
		if cmd.Flags().Changed("hash") && hash == "" {
			return cmdutil.Usagef("--hash is empty: give the one from the preview")
		}
		return nil
	}
	return cmd
}

func readValueToErase(ctx context.Context, session *storesession.Session) (string, error) {
	if session.StdinTerminal {
		return session.Ask(ctx, "Address or id to erase:"), ctx.Err()
	}
	value, err := inputfile.ReadText(session.Stdin, inputfile.Small)
	if err != nil {
		return "", cmdutil.Usagef("the value on stdin: %v", err)
	}
	return string(value), nil
}

// previewErasure shows what would be erased, and goes on to erase it if a person at a terminal agrees.
func previewErasure(ctx context.Context, session *storesession.Session, request failures.ErasureRequest, why string) error {
	erasure, err := session.PreviewErase(ctx, request)
	if err != nil {
		return err
	}
	printErasure(session, erasure)
	if err := checkEmptyErasure(erasure, request.Value); err != nil {
		return err
	}
	if !session.StdinTerminal {
		session.Notef("nothing was erased; to erase this, add --yes --hash %s", erasure.Hash)
		return nil
	}
	if err := session.Confirm(ctx, "Erase for good?"); err != nil {
		return err
	}
	return eraseValue(ctx, session, request, erasure.Hash, why)
}

func eraseValue(ctx context.Context, session *storesession.Session, request failures.ErasureRequest, hash, why string) error {
	if hash == "" {
		session.Notef("without --hash, this also erases messages that arrived after any preview")
	}
	erasure, err := session.Erase(ctx, request, hash, session.AuditAction(why))
	if err != nil && !errors.Is(err, failures.ErrIncomplete) {
		return err
	}
	printErasure(session, erasure)
	if err := checkEmptyErasure(erasure, request.Value); err != nil {
		return err
	}
	if len(erasure.Left) > 0 {
		return cmdutil.Incomplete("the erasure is incomplete: failed messages stay that have the value, or may have it")
	}
	if !erasure.Complete {
		return cmdutil.Incomplete("the erasure is incomplete: no message has that field")
	}
	return nil
}

// checkEmptyErasure fails if nothing matches a value that only looks like the intended one, as after pasting it from a
// mail or a PDF.
func checkEmptyErasure(erasure failures.Erasure, value string) error {
	hasInvisible := strings.ContainsFunc(value, func(r rune) bool { return unicode.Is(unicode.Cf, r) })
	if len(erasure.Messages) == 0 && (hasInvisible || !norm.NFC.IsNormalString(value)) {
		return cmdutil.Incomplete("no message matches, but the value has an invisible character, or an accent apart from its letter: type it by hand")
	}
	return nil
}

// printErasure prints a preview, or the result of an erasure.
func printErasure(session *storesession.Session, erasure failures.Erasure) {
	if session.JSON() {
		session.EmitIfJSON(struct {
			storesession.LineType
			failures.Erasure
		}{storesession.LineType{Type: "erasure"}, erasure})
		return
	}
	verb := "This erases"
	if erasure.Erased {
		verb = "Erased"
	}
	if !erasure.Complete {
		verb = "INCOMPLETE: " + verb
	}
	session.Printf("%s %s, and the value in %s.", verb, textfmt.Count(len(erasure.Messages), "message"), textfmt.Count(erasure.Texts, "other text"))
	if len(erasure.Messages) > 0 {
		const maxListed = 20
		session.Printf("First messages: %v", erasure.Messages[:min(len(erasure.Messages), maxListed)])
	}
	if len(erasure.Cancelled) > 0 {
		session.Printf("Plans that this cancels: %v", erasure.Cancelled)
	}
	if erasure.MissingField != "" {
		session.Printf("No message has the field %s.", render.Printable(erasure.MissingField))
		if !erasure.Complete {
			session.Printf("  Check its name. If it is right, add --accept-missing-field.")
		}
	}
	for _, left := range erasure.Left {
		session.Printf("Not erased: %s.", render.Printable(left.String()))
		if left.Command == "" {
			session.Printf("  %s.", render.Printable(left.Next))
		} else {
			session.Printf("  %s:", render.Printable(left.Next))
			session.Printf("    %s", render.Printable(left.Command))
		}
	}
	printUncertain(session, erasure.Uncertain)
	session.Printf("The value may remain in %s.", strings.Join(erasure.Remains, "; "))
}

// printUncertain lists the messages that the person has yet to decide about, and those that they keep.
func printUncertain(session *storesession.Session, all []failures.UncertainMatch) {
	var kept []string
	heading := "Uncertain messages. Add --also NAME if one is this customer's, or --keep NAME if it is somebody else's:"
	for _, m := range all {
		switch m.Decision {
		case "keep":
			kept = append(kept, m.Name)
		case "":
			if heading != "" {
				session.Printf("%s", heading)
				heading = ""
			}
			session.Printf("  %s: %s%s", render.Printable(m.Name), render.Printable(m.Kind), render.UnlessZero(", read it with ", render.Printable(m.Command)))
		}
	}
	if len(kept) > 0 {
		session.Printf("Kept as somebody else's: %s.", render.Printable(strings.Join(kept, ", ")))
	}
}

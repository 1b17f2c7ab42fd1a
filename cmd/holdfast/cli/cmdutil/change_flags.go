package cmdutil

import (
	"bytes"
	"context"
	"maps"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// ChangeFlags say how a command such as holdfast edit should change a failed message before it is replayed. There are
// two ways, which exclude each other. Fields changes single fields, and can apply to many messages. The other flags, or
// an editor, replace the body or headers of one message. Start with [ChangeFlags.Compose].
type ChangeFlags struct {
	Author string   // who makes the edit; if it is empty, user@host
	Diff   []string // the changes as lines for the user; set by Compose
	Fields PatchFlags

	bodyFile      string
	setHeaders    []string
	removeHeaders []string

	draft        string // the temporary file that the editor has opened; empty if there is none
	bodyRejected bool   // the new body does not fit its message, so the draft needs more work
}

// Add registers --body, --set-header, --remove-header and the [PatchFlags].
func (f *ChangeFlags) Add(cmd *cobra.Command) {
	f.Fields.Add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.bodyFile, "body", "", "take the new body from this `FILE`; - is stdin")
	flags.StringArrayVar(&f.setHeaders, "set-header", nil, "set a header, as `NAME=VALUE` (repeatable); an existing header keeps its type")
	flags.StringArrayVar(&f.removeHeaders, "remove-header", nil, "remove the header with this `NAME` (repeatable)")
	for _, forMany := range PatchFlagNames {
		for _, forOne := range []string{"body", "set-header", "remove-header"} {
			cmd.MarkFlagsMutuallyExclusive(forMany, forOne)
		}
	}
}

// Args returns the changes as command-line arguments.
func (f *ChangeFlags) Args() []string {
	return slices.Concat(FlagArgs("body", f.bodyFile), FlagArgs("set-header", f.setHeaders...), FlagArgs("remove-header", f.removeHeaders...), f.Fields.Args())
}

// Compose returns the edit of m that the flags describe, or that the user makes in an editor. It sets f.Diff, and does
// not change m.
func (f *ChangeFlags) Compose(ctx context.Context, r *Runtime, m *broker.Stored) (edit triage.Edit, err error) {
	if len(f.Fields) > 0 {
		return f.composeFields(r.Hiding(), m)
	}
	edit = triage.Edit{Body: m.Message.Body, Headers: maps.Clone(m.Message.Headers), By: authorOrCurrentUser(f.Author)}
	if edit.Headers == nil {
		edit.Headers = map[string]any{}
	}
	if edit.Body, err = f.newBody(ctx, r, m); err != nil {
		return edit, err
	}
	// An empty body may only mean that the program which should have written it has failed. So the user must ask for
	// one with --body /dev/null.
	if len(edit.Body) == 0 && len(m.Message.Body) > 0 && f.bodyFile != os.DevNull {
		return edit, Usagef("the new body is empty, so nothing was changed: if you mean that, give --body %s", os.DevNull)
	}
	if err := f.applyHeaders(edit.Headers); err != nil {
		return edit, err
	}
	for _, flagValue := range slices.Concat(f.removeHeaders, f.setHeaders) {
		name, _, _ := strings.Cut(flagValue, "=")
		if err := msgdiff.CheckHeader(m.Message, name); err != nil {
			return edit, AsUsage(err)
		}
	}
	if edit.Body, err = content.Encode(m.Message, edit.Body, edit.Headers); err != nil {
		f.bodyRejected = true
		return edit, AsUsage(err)
	}
	edit.What = msgdiff.Summary(m, edit)
	if edit.What == "" { // the summary lists no change
		return edit, Usagef("nothing was changed: to replay the message as it is, use replay --id, or a plan without --edit")
	}
	f.Diff = r.Hiding().Diff(m, edit)
	return edit, f.checkBody(m.Message, edit)
}

// composeFields is Compose for the flags that change single fields.
func (f *ChangeFlags) composeFields(hiding *Hiding, m *broker.Stored) (edit triage.Edit, err error) {
	changes, err := f.Fields.Parse()
	if err != nil {
		return edit, err
	}
	edited, err := changes.Apply(m, hiding.Rules)
	if err != nil {
		return edit, AsUsage(err)
	}
	edit = triage.Edit{Body: edited.Message.Body, Headers: edited.Message.Headers, What: changes.What(), By: authorOrCurrentUser(f.Author)}
	f.Diff = hiding.Diff(m, edit)
	return edit, nil
}

// checkBody refuses a new body that the consumer could not use. The user may have copied it from output in which
// secrets are masked, or it may contradict the message's content type or encoding.
func (f *ChangeFlags) checkBody(m *broker.Message, edit triage.Edit) error {
	edited := *m
	edited.Body = edit.Body
	edited.Headers = edit.Headers
	if hasMask(&edited) && !hasMask(m) {
		f.bodyRejected = true
		return Usagef("the new body has %s in the place of a value, and the consumer would get that: use --set, or the editor", redact.Mask)
	}
	wantsEmptyBody := f.bodyFile == os.DevNull // allowed even if the content type, such as JSON, has no empty form
	if err := content.Check(m, &edited); err != nil && !wantsEmptyBody {
		f.bodyRejected = true
		return AsUsage(err)
	}
	return nil
}

// hasMask reports whether the body contains the placeholder that commands print for a hidden value.
func hasMask(m *broker.Message) bool {
	return bytes.Contains(content.Decode(m).Text, []byte(redact.Mask))
}

// applyHeaders carries out --set-header and --remove-header.
func (f *ChangeFlags) applyHeaders(headers map[string]any) (err error) {
	for _, name := range f.removeHeaders {
		delete(headers, name)
	}
	for _, text := range f.setHeaders {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" || strings.HasPrefix(name, broker.HeaderPrefix) {
			return Usagef("--set-header must be NAME=VALUE, for a header that is not Holdfast's own, not %q", text)
		}
		headers[name], err = typed.ParseLike(headers[name], value) // as the type of the old value
		if err != nil {
			return Usagef("--set-header %s: it keeps its type: %v; to make it text, also give --remove-header %s", name, err, textfmt.ShellWord(name))
		}
	}
	return nil
}

// newBody returns the body of --body. Without that flag, it returns the old body if flags change the headers, and
// otherwise opens an editor.
func (f *ChangeFlags) newBody(ctx context.Context, r *Runtime, m *broker.Stored) ([]byte, error) {
	switch {
	case f.bodyFile == "-":
		return inputfile.ReadAll(r.Stdin, inputfile.Body)
	case f.bodyFile != "":
		body, err := inputfile.Bytes(f.bodyFile, inputfile.Body)
		if err != nil {
			return nil, AsUsage(err)
		}
		return body, nil
	case len(f.setHeaders)+len(f.removeHeaders) > 0:
		return m.Message.Body, nil
	case !r.StdinTerminal || !r.StdoutTerminal:
		return nil, Usagef("what should change? Without a terminal for an editor, give --body, --set-header or --remove-header")
	}
	if body := content.Decode(m.Message); body.Editable() && body.Problem == nil {
		return f.runEditor(ctx, r, body.Text) // the decoded text, which Compose encodes again
	}
	return f.runEditor(ctx, r, m.Message.Body)
}

func authorOrCurrentUser(by string) string {
	if by != "" {
		return by
	}
	host, _ := os.Hostname()
	if u, err := user.Current(); err == nil {
		return u.Username + "@" + host
	}
	return host
}

package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/content"
	"github.com/holdfast-mq/holdfast/internal/difference"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

type editFlags struct {
	place   placeFlags
	body    string
	set     []string
	remove  []string
	toQueue string
	by      string
	dryRun  bool
	wait    time.Duration

	permitted bool // --retry-permitted

	shown []string // the difference
	draft string   // the file with what somebody has written in an editor

	refused bool // the new body does not fit its message, so the draft needs more work
}

func newEdit(r *root) *cobra.Command {
	var f editFlags
	cmd := &cobra.Command{
		Use:   "edit Q ID",
		Short: "Change one parked message, see the difference, and replay it",
		Long: "Edit opens the body of one message in $EDITOR, or takes it from a file. It shows what would\n" +
			"change, asks, and replays the changed message. It removes the original only after the copy was\n" +
			"confirmed and routed. The copy records what was changed, and by whom.",
		Example: "  holdfast edit orders 892b338c\n  holdfast edit orders 892b338c --body mended.json --set-header tenant=acme --yes",
		Args:    queueAndID,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			return f.place.withBroker(ctx, r, func(b app.Broker) error {
				flags := slices.Concat([]string{"--edit"}, f.asFlags(), replayOptions(failures.Request{Queue: f.toQueue, RetryPermitted: f.permitted}))
				if err := f.place.drained.divert(ctx, wish{queues: args[:1], pick: selectFlags{ids: args[1:]}, own: f.toQueue == "", flags: flags}); err != nil {
					return err
				}
				o := triage.ReplayOptions{Queue: args[0], ID: triage.NewReplayID(), RetryPermitted: f.permitted}
				r.warnOfCopies(&o)
				if f.toQueue != "" {
					o.Queue, o.Force = f.toQueue, true
				}
				p := f.place.place(b, args[0])
				if _, err := f.place.reachFor(ctx, r, b, p, args[1]); err != nil {
					return err
				}
				proof, err := r.follow(ctx, b, &o, f.wait)
				if err != nil {
					return err
				}
				proof.from(b, p, o.Queue)
				m, err := triage.EditAndReplay(ctx, b, p, args[1], o, func(m *broker.Stored) (triage.Edit, error) { return f.change(ctx, r, b, m, o.Queue) })
				f.leave(r, err)
				switch {
				case errors.Is(err, errRehearsed):
					return f.rehearsed(r, m)
				case err == nil:
					err = r.edited(m, o)
				}
				return proof.prove(ctx, b, o.ID, err)
			})
		},
	}
	f.place.add(cmd)
	f.place.management.addURL(cmd)
	f.addChanges(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.toQueue, "to-queue", "", "send it to this `QUEUE`, whatever it says about its origin")
	flags.StringVar(&f.by, "by", "", "`WHO` makes the change, as recorded in the message; default the current user")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show the difference, and change nothing")
	addRetryPermitted(cmd, &f.permitted)
	addWait(cmd, &f.wait)
	return cmd
}

func (f *editFlags) addChanges(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.body, "body", "", "take the new body from this `FILE`; - is stdin")
	flags.StringArrayVar(&f.set, "set-header", nil, "set a header, as `NAME=VALUE` (repeatable); an existing header keeps its type")
	flags.StringArrayVar(&f.remove, "remove-header", nil, "remove the header with this `NAME` (repeatable)")
}

// asFlags writes the changes as they were typed.
func (f *editFlags) asFlags() []string {
	return slices.Concat(option("body", f.body), option("set-header", f.set...), option("remove-header", f.remove...))
}

// errRehearsed ends a dry run.
var errRehearsed = errors.New("nothing was changed")

// leave removes the draft, unless what is in it would be lost.
func (f *editFlags) leave(r *root, err error) {
	var usage *usageError
	switch {
	case f.draft == "":
	case err == nil, errors.As(err, &usage) && !f.refused:
		_ = os.RemoveAll(filepath.Dir(f.draft))
	default:
		r.say("your text is saved: to use it, add --body %s", shell.Word(f.draft))
	}
}

// change is what the person wants of m, once he has seen the difference.
func (f *editFlags) change(ctx context.Context, r *root, b app.Broker, m *broker.Stored, to string) (e triage.Edit, err error) {
	if e, err = f.compose(ctx, r, m); err != nil {
		return e, err
	}
	for _, line := range f.shown {
		r.say("%s", line)
	}
	if depth, err := b.Depth(ctx, to); err == nil { // else the copy tells
		r.warnDetour(b, m.Queue, destination{Depth: depth, name: to})
		r.warnUnconsumed(destination{Depth: depth, name: to}, triage.ExpirationDrop)
	}
	if err := r.checkOverflow(ctx, b, &f.place.management, f.dryRun, to); err != nil {
		return e, err
	}
	if f.dryRun {
		return e, errRehearsed
	}
	return e, r.confirm(ctx, "Replay it so?")
}

// compose applies the flags, or the work in an editor, to a copy of m.
func (f *editFlags) compose(ctx context.Context, r *root, m *broker.Stored) (e triage.Edit, err error) {
	e = triage.Edit{Body: m.Message.Body, Headers: maps.Clone(m.Message.Headers), By: who(f.by)}
	if e.Headers == nil {
		e.Headers = map[string]any{}
	}
	if e.Body, err = f.newBody(ctx, r, m); err != nil {
		return e, err
	}
	if len(e.Body) == 0 && len(m.Message.Body) > 0 && f.body != os.DevNull { // the command that should write it may have failed
		return e, usagef("the new body is empty, so nothing was changed: if you mean that, give --body %s", os.DevNull)
	}
	if err := f.headers(e.Headers); err != nil {
		return e, err
	}
	for _, text := range slices.Concat(f.remove, f.set) {
		name, _, _ := strings.Cut(text, "=")
		if err := difference.CheckHeader(m.Message, name); err != nil {
			return e, &usageError{err}
		}
	}
	if e.What = difference.What(m, e); e.What == "" {
		return e, usagef("nothing was changed: to replay the message as it is, use replay --id, or a plan without --edit")
	}
	f.shown = difference.Of(m, e)
	return e, f.checkBody(m.Message, e)
}

func (f *editFlags) checkBody(m *broker.Message, e triage.Edit) error {
	edited := *m
	edited.Body, edited.Headers = e.Body, e.Headers
	if err := content.Check(m, &edited); err != nil && f.body != os.DevNull {
		f.refused = true
		return &usageError{err}
	}
	return nil
}

// headers carries out --set-header and --remove-header.
func (f *editFlags) headers(headers map[string]any) (err error) {
	for _, name := range f.remove {
		delete(headers, name)
	}
	for _, text := range f.set {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" || strings.HasPrefix(name, broker.HeaderPrefix) {
			return usagef("--set-header must be NAME=VALUE, for a header that is not Holdfast's own, not %q", text)
		}
		if headers[name], err = typed.Like(headers[name], value); err != nil {
			return usagef("--set-header %s: it keeps its type: %v; to make it text, also give --remove-header %s", name, err, shell.Word(name))
		}
	}
	return nil
}

// newBody comes from --body or, unless other flags say what to change, from an editor.
func (f *editFlags) newBody(ctx context.Context, r *root, m *broker.Stored) ([]byte, error) {
	switch {
	case f.body == "-":
		return io.ReadAll(r.Stdin)
	case f.body != "":
		body, err := os.ReadFile(f.body)
		if err != nil {
			return nil, &usageError{err}
		}
		return body, nil
	case len(f.set)+len(f.remove) > 0:
		return m.Message.Body, nil
	case !r.StdinTerminal || !r.StdoutTerminal:
		return nil, usagef("what should change? Without a terminal for an editor, give --body, --set-header or --remove-header")
	}
	return f.edit(ctx, r, m.Message.Body)
}

// editorGrace is how long an editor may take to save what it has, once it is told to end.
const editorGrace = 5 * time.Second

// edit opens body in the person's editor, in a file that only he can read.
func (f *editFlags) edit(ctx context.Context, r *root, body []byte) ([]byte, error) {
	editor := r.Getenv("VISUAL")
	if editor == "" {
		editor = r.Getenv("EDITOR")
	}
	if editor == "" {
		return nil, usagef("which editor? Set EDITOR, or give --body")
	}
	dir, err := os.MkdirTemp("", "holdfast-edit-")
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "body")
	if err := os.WriteFile(path, body, 0o600); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	// A shell reads it, since it may have flags.
	cmd := exec.CommandContext(ctx, "sh", "-c", editor+` "$1"`, "sh", path)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it may save what it has
	cmd.WaitDelay = editorGrace
	cmd.Stdout, cmd.Stderr = r.Stdout, r.Stderr
	if terminal, ok := r.Stdin.(*os.File); ok { // anything else would be read empty
		cmd.Stdin = terminal
	}
	r.editing.Store(true)
	defer r.editing.Store(false)
	f.draft = path
	ended := cmd.Run()
	edited, err := os.ReadFile(path)
	if ended != nil {
		if files, _ := os.ReadDir(dir); bytes.Equal(edited, body) && len(files) == 1 { // else it has saved something
			f.draft, err = "", os.RemoveAll(dir)
		}
		return nil, errors.Join(fmt.Errorf("the editor ended with an error, and nothing was changed: %w", ended), err)
	}
	if !bytes.HasSuffix(body, []byte("\n")) { // many editors add one
		edited = bytes.TrimSuffix(edited, []byte("\n"))
	}
	return edited, err
}

func who(by string) string {
	if by != "" {
		return by
	}
	host, _ := os.Hostname()
	if u, err := user.Current(); err == nil {
		return u.Username + "@" + host
	}
	return host
}

// editLine is the result of edit in --output json.
type editLine struct {
	Type       string   `json:"type"`
	Verb       string   `json:"verb"`
	ID         string   `json:"id"`
	ReplayID   string   `json:"replay_id,omitempty"`
	DryRun     bool     `json:"dry_run,omitempty"`
	Difference []string `json:"difference,omitempty"`
}

// rehearsed gives machines the result of a dry run. People have seen it already.
func (f *editFlags) rehearsed(r *root, m *broker.Stored) error {
	if !r.json() {
		return nil
	}
	return r.emit(editLine{Type: "result", Verb: "edited", ID: triage.Name(m), DryRun: true, Difference: f.shown})
}

func (r *root) edited(m *broker.Stored, o triage.ReplayOptions) error {
	if r.json() {
		return r.emit(editLine{Type: "result", Verb: "edited", ID: triage.Name(m), ReplayID: o.ID})
	}
	_, err := fmt.Fprintf(r.Stdout, "edited %s: the changed message is in %s, and the original is removed; replay id %s\n",
		printable(orText(triage.Name(m), fmt.Sprintf("#%d", m.Position+1))), printable(o.Queue), o.ID)
	return err
}

package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestEdit(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	path := filepath.Join(t.TempDir(), "body")
	if err := os.WriteFile(path, []byte(`{"id":"mended"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"edit", "orders", "capture-02", "--body", path, "--set-header", "tenant=other", "--by", "me"}
	all := []string{"+ tenant: other", `-   "id": "capture-02"`, `+   "id": "mended"`}
	f.want(f.run(append(args, "--dry-run")...), cmdutil.ExitOK, all...)
	f.wantDepth("orders.parked", 2)
	f.want(f.run(args...), cmdutil.ExitOK, append(all, "edited capture-02: the changed message is in orders")...)
	f.wantDepth("orders.parked", 1)
	m := f.Messages("orders")[0].Message
	if string(m.Body) != `{"id":"mended"}` || m.Headers["tenant"] != "other" || m.Headers[broker.HeaderEditedBy] != "me" ||
		!strings.Contains(m.Headers[broker.HeaderEdited].(string), "body, header tenant") {
		t.Errorf("%s with %v", m.Body, m.Headers)
	}
	f.want(f.run("edit", "orders", "capture-01"), cmdutil.ExitUsage, "what should change?")
	f.want(f.run("edit", "orders", "capture-01", "--remove-header", "none"), cmdutil.ExitUsage, "nothing was changed")
	f.want(f.run("edit", "orders", "capture-01", "--set-header", "x-holdfast-reason=none"), cmdutil.ExitUsage, "not Holdfast's own")
	f.consume(t, func(context.Context, *holdfast.Message) error { return nil })
	f.want(f.run("edit", "orders", "capture-01", "--body", path, "--wait", "--output", "json"), cmdutil.ExitOK, `"verb":"edited"`, `"ends":{"processed":1}`)
}

// TestEmptyInput_replaces_nothing: in "jq … | holdfast edit --body -", a jq that fails leaves an empty pipe.
func TestEmptyInput_replaces_nothing(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("caller")
	f.park("orders.parked", "request-1", func(_ *broker.Capture, m *broker.Message) { m.ReplyTo = "caller" })
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"edit", "--body", "-"}, {"edit", "--body", empty}, {"answer"}, {"answer", "--file", empty}} {
		f.want(f.run(append(args, "orders", "#1")...), cmdutil.ExitUsage, "is empty")
		f.wantDepth("orders.parked", 1)
	}
	f.want(f.run("edit", "orders", "#1", "--body", os.DevNull), cmdutil.ExitOK, "edited request-1")
}

func TestEdit_dry_run_in_JSON(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	r := f.run("edit", "orders", "#1", "--set-header=new=1", "--dry-run", "--output=json")
	f.want(r, cmdutil.ExitOK)
	if want := `{"type":"result","verb":"edited","id":"capture-01","dry_run":true,"difference":["+ new: 1"]}` + "\n"; r.out != want {
		t.Errorf("got %q, want %q", r.out, want)
	}
	f.wantDepth("orders.parked", 1)
}

func TestEdit_shows_a_change_of_white_space(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.runWith(`{"id": "capture-01"}`, "edit", "orders", "#1", "--body=-", "--dry-run"), cmdutil.ExitOK, "only white space")
}

func TestEdit_keeps_the_type_of_a_header(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "a", func(_ *broker.Capture, m *broker.Message) {
		m.Headers = map[string]any{"n": int32(1), "at": now, "raw": []byte("a"), "table": map[string]any{"a": "b"}, "empty": ""}
	})
	f.want(f.run("edit", "orders", "#1", "--dry-run", "--remove-header=empty"), cmdutil.ExitOK, "- empty")
	f.want(f.run("edit", "orders", "#1", "--dry-run", "--set-header=table={}"), cmdutil.ExitUsage, "a list or a table cannot be set")
	f.want(f.run("edit", "orders", "#1", "--dry-run", "--set-header=n=3000000000"), cmdutil.ExitUsage, "is no int32")
	f.want(f.run("edit", "orders", "#1", "--set-header=n=2", "--set-header=at=2026-01-01T00:00:00Z", "--set-header=raw=b"), cmdutil.ExitOK)
	h := f.Messages("orders")[0].Message.Headers
	if got := fmt.Sprintf("%T %T %T", h["n"], h["at"], h["raw"]); got != "int32 time.Time []uint8" {
		t.Errorf("the types are %s", got)
	}
}

func TestEdit_in_an_editor(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	f := newFake(t).terminal()
	f.parkMany(1)
	f.env.Getenv = func(name string) string {
		return map[string]string{"EDITOR": "sed -i s/capture/mended/", "HOLDFAST_BROKER": "amqp://fake"}[name]
	}
	r := f.runWith("n\n", "edit", "orders", "capture-01")
	f.want(r, cmdutil.ExitIncomplete, `+   "id": "mended-01"`, "Replay the edited message? [y/N]", "nothing was done", "your text is saved")
	f.wantDepth("orders.parked", 1)
	f.want(f.run("edit", "orders", "capture-01", "--dry-run"), cmdutil.ExitOK, `+   "id": "mended-01"`, "your text is saved")
	_, draft, _ := strings.Cut(r.errOut, "add --body ")
	draft, _, _ = strings.Cut(draft, "\n")
	f.want(f.runWith("y\n", "edit", "orders", "capture-01", "--body", draft), cmdutil.ExitOK, "edited capture-01")
	f.parkMany(1)
	f.want(f.runWith("y\n", "edit", "orders", "capture-01"), cmdutil.ExitOK, "edited capture-01")
	if m := f.Messages("orders"); len(m) != 2 || string(m[0].Message.Body) != `{"id":"mended-01"}` || string(m[1].Message.Body) != `{"id":"mended-01"}` {
		t.Errorf("%+v", m)
	}
	f.parkMany(1)
	f.env.Getenv = func(name string) string {
		return map[string]string{"EDITOR": "false", "HOLDFAST_BROKER": "amqp://fake"}[name]
	}
	f.want(f.run("edit", "orders", "capture-01"), cmdutil.ExitIncomplete, "the editor ended with an error")
	f.wantDepth("orders.parked", 1)
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 2 {
		t.Errorf("%v, %v: there is more than the two drafts from before", left, err)
	}
}

// TestEdit_keeps_what_an_editor_has_saved before it ended with an error, or was told to end.
func TestEdit_keeps_what_an_editor_has_saved(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, editor := range map[string]string{
		"ends with an error": "edit() { echo mended > $1; exit 1; }; edit",
		"is told to end":     "edit() { echo mended > $1; kill -TERM $$; }; edit",
	} {
		f := newFake(t).terminal()
		f.parkMany(1)
		f.env.Getenv = func(name string) string {
			return map[string]string{"EDITOR": editor, "HOLDFAST_BROKER": "amqp://fake"}[name]
		}
		r := f.run("edit", "orders", "capture-01")
		f.want(r, cmdutil.ExitIncomplete, "the editor ended with an error", "your text is saved")
		_, draft, _ := strings.Cut(r.errOut, "add --body ")
		draft, _, _ = strings.Cut(draft, "\n")
		if kept, err := os.ReadFile(draft); string(kept) != "mended\n" {
			t.Errorf("one that %s: %q, %v", name, kept, err)
		}
	}
}

// TestEdit_leaves_the_interrupt_key_to_the_editor: the terminal sends it to both, and emacs uses it.
func TestEdit_leaves_the_interrupt_key_to_the_editor(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.parkMany(1)
	dir := t.TempDir()
	opened, goOn := filepath.Join(dir, "opened"), filepath.Join(dir, "go-on")
	if out, err := exec.Command("mkfifo", opened, goOn).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	signals := make(chan os.Signal)
	f.env.Signals = signals
	f.env.Getenv = func(name string) string {
		return map[string]string{"EDITOR": "edit() { echo > " + opened + "; read _ < " + goOn + "; echo 42 > $1; }; edit", "HOLDFAST_BROKER": "amqp://fake"}[name]
	}
	go func() {
		_, _ = os.ReadFile(opened)
		signals <- os.Interrupt
		signals <- os.Interrupt
		_ = os.WriteFile(goOn, []byte("\n"), 0)
	}()
	f.want(f.runWith("y\n", "edit", "orders", "capture-01"), cmdutil.ExitOK, "+ 42", "edited capture-01")
	if m := f.Messages("orders"); len(m) != 1 || string(m[0].Message.Body) != "42" {
		t.Errorf("%+v", m)
	}
}

func TestEdit_and_dry_runs_warn_as_a_replay_does(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, "nobody consumes orders")
	f.want(f.run("edit", "orders", "#1", "--set-header=a=b", "--dry-run"), cmdutil.ExitOK, "nobody consumes orders")
	f.want(f.run("edit", "orders", "#1", "--set-header=a=b"), cmdutil.ExitOK, "nobody consumes orders")
}

func TestEdit_refuses_to_change_a_property(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "a", func(_ *broker.Capture, m *broker.Message) {
		m.ContentType, m.Type, m.Headers = "text/plain", "order", map[string]any{"Type": "own"}
	})
	f.want(f.run("edit", "orders", "#1", "--set-header=Content-Type=application/json"), cmdutil.ExitUsage, "is a property")
	f.want(f.run("edit", "orders", "#1", "--remove-header=Content-Type", "--set-header=a=b"), cmdutil.ExitUsage, "is a property")
	f.want(f.run("edit", "orders", "#1", "--set-header=Type=other"), cmdutil.ExitOK)
}

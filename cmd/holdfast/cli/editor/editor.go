// Package editor starts the user's text editor.
package editor

import (
	"bytes"
	"cmp"
	"context"
	"os/exec"
	"syscall"
	"time"
)

// saveTimeout is how long an editor may take to save after SIGTERM.
const saveTimeout = 5 * time.Second

// Choose returns the editor's command line, or "" if there is none.
func Choose(getenv func(string) string) string {
	return cmp.Or(getenv("VISUAL"), getenv("EDITOR"), systemEditor)
}

// Command returns the command that opens path in editor. editor is a command line that may have flags, so a shell runs
// it.
func Command(ctx context.Context, editor, path string) *exec.Cmd {
	cmd := shellCommand(ctx, editor, path)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // unlike a kill, this lets the editor save its text
	cmd.WaitDelay = saveTimeout
	return cmd
}

// unixShellCommand passes path as the shell's $1, so that it needs no quoting. The second "sh" is $0.
func unixShellCommand(ctx context.Context, editor, path string) *exec.Cmd {
	return exec.CommandContext(ctx, "sh", "-c", editor+` "$1"`, "sh", path)
}

// WithoutAdditions removes the byte order mark and the final line break that editors add, unless the original had them.
func WithoutAdditions(edited, original []byte) []byte {
	if mark := []byte("\ufeff"); !bytes.HasPrefix(original, mark) {
		edited = bytes.TrimPrefix(edited, mark)
	}
	if bytes.HasSuffix(original, []byte("\n")) {
		return edited
	}
	edited, hadBreak := bytes.CutSuffix(edited, []byte("\n"))
	if hadBreak && !bytes.HasSuffix(original, []byte("\r")) { // the added break may be \r\n
		return bytes.TrimSuffix(edited, []byte("\r"))
	}
	return edited
}

package cmdutil

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/editor"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// runEditor opens body in the user's editor, in a file that only the user can read.
func (f *ChangeFlags) runEditor(ctx context.Context, r *Runtime, body []byte) ([]byte, error) {
	editorCommand := editor.Choose(r.Getenv)
	if editorCommand == "" {
		return nil, Usagef("which editor? Set EDITOR, or give --body")
	}
	dir, err := os.MkdirTemp("", "holdfast-edit-")
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "body")
	if err := os.WriteFile(path, body, 0o600); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	cmd := editor.Command(ctx, editorCommand, path)
	cmd.Stdout = r.Stdout
	cmd.Stderr = r.Stderr
	if terminal, ok := r.Stdin.(*os.File); ok { // exec would drain any other reader, and leave no input for later questions
		cmd.Stdin = terminal
	}
	r.editing.Store(true) // Ctrl-C now belongs to the editor, and does not stop the command
	defer r.editing.Store(false)
	f.draft = path
	editorErr := cmd.Run()
	edited, err := inputfile.Bytes(path, inputfile.Body)
	if editorErr != nil {
		files, _ := os.ReadDir(dir)
		// Keep the folder if the editor has saved anything in it, whether in this file or in another.
		savedNothing := bytes.Equal(edited, body) && len(files) == 1
		if savedNothing {
			f.draft = ""
			err = os.RemoveAll(dir)
		}
		return nil, errors.Join(fmt.Errorf("the editor ended with an error, and nothing was changed: %w", editorErr), err)
	}
	return editor.WithoutAdditions(edited, body), err
}

// CleanUpDraft removes the editor's temporary file, or tells the user how to use it again. err is the result of the
// edit. The file is removed after a success, and after a usage error that is not about the new body.
func (f *ChangeFlags) CleanUpDraft(r *Runtime, err error) {
	if f.draft == "" {
		return
	}
	_, isUsage := errors.AsType[*usageError](err)
	isMistakeOutsideBody := isUsage && !f.bodyRejected
	if err == nil || isMistakeOutsideBody {
		_ = os.RemoveAll(filepath.Dir(f.draft))
		return
	}
	r.Notef("your text is saved: to use it, add --body %s", textfmt.ShellWord(f.draft))
}

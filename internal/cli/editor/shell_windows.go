package editor

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"syscall"
)

const systemEditor = "notepad"

func shellCommand(ctx context.Context, editor, path string) *exec.Cmd {
	if program, err := exec.LookPath(editor); err == nil {
		editor = `"` + program + `"` // people leave out the quotes around C:\Program Files
	} else if _, err := exec.LookPath("sh"); err == nil { // as in Git Bash
		return unixShellCommand(ctx, editor, path)
	}
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("ComSpec"), "cmd.exe"))
	// cmd.exe does not understand Go's quoting. In a variable, a % of the path stays as it is.
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + editor + ` "%HOLDFAST_DRAFT%""`}
	cmd.Env = append(os.Environ(), "HOLDFAST_DRAFT="+path)
	return cmd
}

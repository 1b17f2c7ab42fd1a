package editor

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"syscall"
)

const systemEditor = "notepad"

// shellCommand runs editor through cmd.exe. If editor is more than a program's name and sh is installed, it uses sh
// instead.
func shellCommand(ctx context.Context, editor, path string) *exec.Cmd {
	if program, err := exec.LookPath(editor); err == nil {
		editor = `"` + program + `"` // people leave out the quotes around C:\Program Files
	} else if _, err := exec.LookPath("sh"); err == nil { // as in Git Bash
		return unixShellCommand(ctx, editor, path)
	}
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("ComSpec"), "cmd.exe"))
	// cmd.exe does not understand Go's quoting, so write its command line here. The path goes through a variable, so
	// that cmd.exe does not expand a % in it.
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + editor + ` "%HOLDFAST_DRAFT%""`}
	cmd.Env = append(os.Environ(), "HOLDFAST_DRAFT="+path)
	return cmd
}

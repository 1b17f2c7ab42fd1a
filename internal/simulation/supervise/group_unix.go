//go:build unix

package supervise

import (
	"os/exec"
	"syscall"
)

// SetProcessGroup keeps Ctrl-C away from cmd. A user's command that it cut off would leave a broker down.
func SetProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func killProcessGroup(cmd *exec.Cmd) error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

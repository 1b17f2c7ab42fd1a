//go:build unix

package supervise

import (
	"os/exec"
	"syscall"
)

// SetProcessGroup gives cmd a process group of its own, so that Ctrl-C in the terminal does not reach it. A user's
// command that restarts a broker, for example, would leave the broker down if it were cut off.
func SetProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func killProcessGroup(cmd *exec.Cmd) error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

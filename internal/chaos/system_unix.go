//go:build unix

package chaos

import (
	"os/exec"
	"syscall"
)

// setProcessGroup keeps Ctrl-C away from cmd. A user's command that it cut off would leave a broker down.
func setProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func shell(line string) *exec.Cmd { return exec.Command("/bin/sh", "-c", line) }

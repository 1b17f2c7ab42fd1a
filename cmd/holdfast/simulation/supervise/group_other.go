//go:build !unix

package supervise

import "os/exec"

// SetProcessGroup does nothing on this system.
func SetProcessGroup(*exec.Cmd) {}

func killProcessGroup(cmd *exec.Cmd) error { return cmd.Process.Kill() }

//go:build !unix

package chaos

import "os/exec"

func shell(line string) *exec.Cmd { return exec.Command("cmd", "/C", line) }

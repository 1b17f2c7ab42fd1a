//go:build !unix

package sidecar

import "os/exec"

// killGroupOnCancel leaves the default: the command alone is killed. There are no
// process groups here.
func killGroupOnCancel(*exec.Cmd) {}

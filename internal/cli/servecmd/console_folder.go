package servecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// newCopyFolder makes a folder that only this user can read. It also removes those that killed consoles have left.
func newCopyFolder() (string, error) {
	host, _ := os.Hostname() // it only keeps containers apart that share the folder
	prefix := "holdfast-console@" + host + "@"
	entries, _ := os.ReadDir(os.TempDir()) // MkdirTemp reports a folder that cannot be used
	for _, entry := range entries {
		rest, ours := strings.CutPrefix(entry.Name(), prefix)
		number, _, _ := strings.Cut(rest, "-")
		if pid, err := strconv.Atoi(number); ours && err == nil && hasEnded(pid) {
			_ = os.RemoveAll(filepath.Join(os.TempDir(), entry.Name())) // it may be another user's
		}
	}
	return os.MkdirTemp("", fmt.Sprint(prefix, os.Getpid(), "-"))
}

func hasEnded(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil { // only on Windows
		return !errors.Is(err, os.ErrPermission)
	}
	defer func() { _ = p.Release() }()
	return errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

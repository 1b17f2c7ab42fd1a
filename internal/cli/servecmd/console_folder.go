package servecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/holdfast-mq/holdfast/internal/app"
)

// hasCopyFolder tells this process's folders from those of a killed one with the same id, as in a restarted container.
var hasCopyFolder atomic.Bool

// newServeCopyFolder falls back on serve's own folder, because a container may have no temporary one.
func newServeCopyFolder() (string, error) {
	folder, err := newCopyFolder(os.TempDir())
	if err != nil {
		return newCopyFolder(filepath.Dir(app.LocalFile))
	}
	return folder, nil
}

// newCopyFolder makes a folder that only this user can read. It also removes those that killed consoles have left.
func newCopyFolder(parent string) (string, error) {
	host, _ := os.Hostname() // it only keeps containers apart that share the folder
	prefix := "holdfast-console@" + host + "@"
	entries, _ := os.ReadDir(parent) // MkdirTemp reports a folder that cannot be used
	for _, entry := range entries {
		rest, ours := strings.CutPrefix(entry.Name(), prefix)
		number, _, _ := strings.Cut(rest, "-")
		if pid, err := strconv.Atoi(number); ours && err == nil && (hasEnded(pid) || pid == os.Getpid() && !hasCopyFolder.Load()) {
			_ = os.RemoveAll(filepath.Join(parent, entry.Name())) // it may be another user's
		}
	}
	hasCopyFolder.Store(true)
	return os.MkdirTemp(parent, fmt.Sprint(prefix, os.Getpid(), "-"))
}

func hasEnded(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil { // only on Windows
		return !errors.Is(err, os.ErrPermission)
	}
	defer func() { _ = p.Release() }()
	return errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

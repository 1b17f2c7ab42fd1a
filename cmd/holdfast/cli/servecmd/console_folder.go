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

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
)

// The console works on a temporary copy of the failed messages, in a folder that it deletes when it ends. A process
// that is killed leaves its folder behind. So each folder's name has its owner's host and process id, and the next
// process deletes those whose owner is gone.

// hasCopyFolder is set once this process has made a folder. Until then, a folder with this process's id belongs to an
// earlier process with the same id, as in a restarted container.
var hasCopyFolder atomic.Bool

// newServeCopyFolder makes the folder for serve. It falls back on serve's data folder, because a container may have no
// writable temporary one.
func newServeCopyFolder() (string, error) {
	folder, err := newCopyFolder(os.TempDir())
	if err != nil {
		return newCopyFolder(filepath.Dir(app.LocalFile))
	}
	return folder, nil
}

// newCopyFolder makes a folder in parent that only this user can read. It first deletes the folders that killed
// processes have left there.
func newCopyFolder(parent string) (string, error) {
	host, _ := os.Hostname() // a process id means nothing in another container that shares the folder parent
	prefix := "holdfast-console@" + host + "@"
	entries, _ := os.ReadDir(parent) // MkdirTemp reports a folder that cannot be used
	for _, entry := range entries {
		pidAndSuffix, hasPrefix := strings.CutPrefix(entry.Name(), prefix)
		pidText, _, _ := strings.Cut(pidAndSuffix, "-")
		pid, err := strconv.Atoi(pidText)
		if !hasPrefix || err != nil {
			continue
		}
		if hasEnded(pid) || isEarlierProcessWithOurID(pid) {
			_ = os.RemoveAll(filepath.Join(parent, entry.Name())) // this fails for another user's folder
		}
	}
	hasCopyFolder.Store(true)
	return os.MkdirTemp(parent, fmt.Sprint(prefix, os.Getpid(), "-"))
}

// isEarlierProcessWithOurID reports whether a folder with this process id must be from an earlier process (see
// hasCopyFolder).
func isEarlierProcessWithOurID(pid int) bool { return pid == os.Getpid() && !hasCopyFolder.Load() }

// hasEnded reports whether the process with this id is known to be gone.
func hasEnded(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil { // FindProcess fails only on Windows
		return !errors.Is(err, os.ErrPermission)
	}
	defer func() { _ = p.Release() }()
	return errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) // signal 0 only tests whether the process exists
}

package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// ErrInUse means that another server has the folder; the error is an
// [InUseError].
var ErrInUse = errors.New("embedded: the folder is in use")

// InUseError says which process runs the server of a folder.
type InUseError struct {
	Dir string

	// PID is the id of that process, or 0 if it has not written the lock file yet.
	PID int

	// URL is where that process listens, or empty if it does not.
	URL string

	owner       lockOwner
	lockRemoved bool // somebody has deleted the lock file of a server that still runs
}

// Login returns URL with the token that a client needs, or "" if the process does not listen. It is a secret.
func (e *InUseError) Login() string { return urlWithToken(e.URL, e.owner.Token) }

// Is reports whether target is [ErrInUse].
func (e *InUseError) Is(target error) bool { return target == ErrInUse }

// Error names the process and what to do.
func (e *InUseError) Error() string {
	if e.lockRemoved {
		return fmt.Sprintf("embedded: %s is in use by another process, whose %s was removed: wait for it to stop its broker, or end it if it is paused", e.Dir, lockName)
	}
	who := "another process"
	switch {
	case e.PID == os.Getpid():
		who = "this process"
	case e.PID != 0:
		who = fmt.Sprintf("process %d", e.PID)
	}
	if e.URL != "" {
		return fmt.Sprintf("embedded: %s is in use by %s, which listens on %s: other commands reach it by embedded:%s", e.Dir, who, e.URL, e.Dir)
	}
	return fmt.Sprintf("embedded: %s is in use by %s, which does not listen: end it, or start it with a listener", e.Dir, who)
}

// NoBrokerError means that no broker has stored anything in a folder, or that its data is gone. It matches
// [fs.ErrNotExist].
type NoBrokerError struct {
	Dir string // absolute

	folderExists bool
}

// Is reports whether target is [fs.ErrNotExist].
func (e *NoBrokerError) Is(target error) bool { return target == fs.ErrNotExist }

func (e *NoBrokerError) Error() string {
	if e.folderExists {
		return fmt.Sprintf("embedded: the folder %s has no broker's data", e.Dir)
	}
	return fmt.Sprintf("embedded: the folder %s does not exist", e.Dir)
}

// accessAdvice returns advice to append to err if a permission is missing in dir, and otherwise "".
func accessAdvice(dir string, err error) string {
	if !errors.Is(err, fs.ErrPermission) {
		return ""
	}
	if runtime.GOOS == "windows" {
		return "; give this user full control of " + dir
	}
	// otherOwner returns the folder's user id, or 0 if that is this user, root or unknown. A folder of root's was
	// usually left by sudo, so it gets the advice about chown.
	if owner := otherOwner(dir); owner != 0 {
		return fmt.Sprintf("; the folder belongs to user %d: run this as its owner", owner)
	}
	return fmt.Sprintf("; if another user has used the folder, as under sudo, take it back with `sudo chown -R %d %s`; otherwise run this as its owner, or check its permissions",
		os.Geteuid(), textfmt.ShellWord(dir))
}

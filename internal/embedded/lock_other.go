//go:build !darwin && !dragonfly && !freebsd && !illumos && !linux && !netbsd && !openbsd && !windows

package embedded

import (
	"errors"
	"os"
)

// tryLock always fails, because Holdfast has no file lock for this system. A lock that outlived a dead process would
// need a person to remove it, and two servers on one folder would lose messages.
func tryLock(*os.File) (bool, error) {
	return false, errors.ErrUnsupported
}

func unlock(*os.File) error { return nil }

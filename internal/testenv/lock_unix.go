//go:build unix

package testenv

import (
	"errors"
	"os"
	"syscall"
)

// lockFile waits for a lock that lasts until f is closed.
func lockFile(f *os.File, exclusive bool) error {
	mode := syscall.LOCK_SH
	if exclusive {
		mode = syscall.LOCK_EX
	}
	for {
		if err := syscall.Flock(int(f.Fd()), mode); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

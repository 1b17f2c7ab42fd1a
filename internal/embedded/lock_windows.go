package embedded

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockedByte is the offset of the one byte that is locked. It lies beyond the file's content, because Windows would
// keep other processes from reading a locked range.
const lockedByte = 1 << 20

// tryLock takes the lock if it is free, and reports whether it has. The lock belongs to the open file and not to the
// process, so two servers in one process exclude each other too.
func tryLock(f *os.File) (bool, error) {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: lockedByte})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return false, nil
	}
	return err == nil, err
}

// unlock does nothing. Closing the file releases the lock, because no child process inherits the file.
func unlock(*os.File) error { return nil }

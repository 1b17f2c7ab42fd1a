package embedded

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

const lockName = "holdfast.lock"

// dirLock is an exclusive lock on a folder. The operating system releases it however the process ends, so
// it is never stale; the file stays. Its content is for people, and for local clients that may read it.
type dirLock struct{ file *os.File }

// lockOwner is the content of the file.
type lockOwner struct {
	PID   int    `json:"pid"`
	URL   string `json:"url,omitempty"`
	Token string `json:"token,omitempty"` // that the listener asks for

	Starting   bool `json:"starting,omitempty"`
	SyncAlways bool `json:"sync_always,omitempty"`
}

// isPrivate reports whether the owner's server runs, and has no listener.
func (o lockOwner) isPrivate() bool { return o.PID != 0 && !o.Starting && o.URL == "" }

// lockDir takes the lock of dir, or returns an [InUseError].
func lockDir(dir string) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("embedded: the folder cannot be written: %w", err)
	}
	l := &dirLock{f}
	free, err := tryLock(f)
	switch {
	case err != nil:
		err = fmt.Errorf("embedded: %s cannot be locked: %w", f.Name(), err)
	case !free:
		h := l.readOwner()
		err = &InUseError{Dir: dir, PID: h.PID, URL: h.URL, owner: h}
	default:
		err = l.writeOwner(lockOwner{Starting: true})
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return l, nil
}

// writeOwner writes who has the lock, in one write, since others may be reading.
func (l *dirLock) writeOwner(h lockOwner) error {
	h.PID = os.Getpid()
	if h.URL == "" {
		h.Token = ""
	}
	content, err := json.Marshal(h)
	if err == nil {
		err = l.file.Chmod(0o600) // it may be older than the token
	}
	if err == nil {
		_, err = l.file.WriteAt(content, 0)
	}
	if err == nil {
		err = l.file.Truncate(int64(len(content)))
	}
	if err != nil {
		return fmt.Errorf("embedded: the folder cannot be written: %w", err)
	}
	return nil
}

// readOwner returns the zero value if the owner has not written the file yet.
func (l *dirLock) readOwner() (h lockOwner) {
	content, err := os.ReadFile(l.file.Name())
	if err != nil || json.Unmarshal(content, &h) != nil {
		return lockOwner{}
	}
	return h
}

// release gives up the lock. The file is not removed: another
// process may have opened it and would then lock a file that nobody finds.
func (l *dirLock) release() error {
	return errors.Join(l.file.Truncate(0), unlock(l.file), l.file.Close())
}

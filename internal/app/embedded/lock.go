package embedded

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
)

const lockName = "holdfast.lock"

// dirLock is an exclusive lock on a folder. The operating system releases it however the process ends, so
// it is never stale; the file stays. Its content is for people, and for local clients that may read it.
type dirLock struct {
	file   *os.File
	folder *os.File // locked too where that is possible, because somebody may delete the file

	hasFileIDs bool // the file system tells the locked file from a new one of its name

	wasReleased bool // by a server that has stopped cleanly

	mu        sync.Mutex
	owner     lockOwner // as last written; the zero value after release
	written   []byte    // the file's content, or nil if that is not known
	hasServed bool      // the server has got through its start
}

// lockOwner is the content of the file.
type lockOwner struct {
	PID   int    `json:"pid"`
	URL   string `json:"url,omitempty"`
	Token string `json:"token,omitempty"` // that the listener asks for

	Starting   bool `json:"starting,omitempty"` // or stopping: others wait in both cases
	SyncAlways bool `json:"sync_always,omitempty"`

	WriteFailure string `json:"write_failure,omitempty"` // why the server needs a restart
}

// isPrivate reports whether the owner's server runs, and has no listener.
func (o lockOwner) isPrivate() bool { return o.PID != 0 && !o.Starting && o.URL == "" }

// lockDir takes the lock of dir, or returns an [InUseError].
func lockDir(dir string) (*dirLock, error) {
	isNew := isMissing(filepath.Join(dir, lockName))
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("embedded: the folder cannot be written: %w%s", err, accessAdvice(dir, err))
	}
	free, err := tryLock(f)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("embedded: %s cannot be locked: %w", f.Name(), err), f.Close())
	}
	if !free {
		h := readOwner(dir)
		return nil, errors.Join(&InUseError{Dir: dir, PID: h.PID, URL: h.URL, owner: h}, f.Close())
	}
	folder, err := lockFolder(dir)
	if err != nil {
		return nil, errors.Join(err, unlock(f), f.Close())
	}
	l := &dirLock{file: f, folder: folder}
	l.hasFileIDs = !l.isReplaced()
	if info, err := f.Stat(); err == nil {
		l.wasReleased = !isNew && info.Size() == 0
	}
	if err := l.writeOwner(lockOwner{Starting: true}); err != nil {
		return nil, errors.Join(err, l.release())
	}
	return l, nil
}

// lockFolder returns an [InUseError] while a server that has lost its lock file has not stopped yet.
func lockFolder(dir string) (*os.File, error) {
	folder, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("embedded: the folder cannot be read: %w%s", err, accessAdvice(dir, err))
	}
	if free, err := tryLock(folder); err == nil && !free { // Windows and NFS lock no folders
		return nil, errors.Join(&InUseError{Dir: dir, lockRemoved: true}, folder.Close())
	}
	return folder, nil
}

// isInPlace reports whether the folder still has its name, the locked file and the server's data.
func (l *dirLock) isInPlace() bool {
	return countMissingEntries(l.folder.Name()) == 0 && (!l.hasFileIDs || !l.isReplaced()) && !l.isOverwritten()
}

// isOverwritten shows that a backup was copied over the folder, which leaves each file its identity. It is false if it cannot tell.
func (l *dirLock) isOverwritten() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		return false
	}
	content := make([]byte, len(l.written))
	n, err := l.file.ReadAt(content, 0)
	return (err == nil || errors.Is(err, io.EOF)) && !bytes.Equal(content[:n], l.written)
}

// isReplaced is false if it cannot tell.
func (l *dirLock) isReplaced() bool {
	locked, err := l.file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(l.file.Name())
	return err == nil && !os.SameFile(locked, named)
}

// writeOwner writes who has the lock.
func (l *dirLock) writeOwner(h lockOwner) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	h.WriteFailure = l.owner.WriteFailure
	return l.writeLocked(h)
}

// noteWriteFailure tells the other processes, and reports whether it is the first. The file's one block has room for
// it, also on a full disk.
func (l *dirLock) noteWriteFailure(reason string) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.owner
	if h.PID == 0 || h.WriteFailure != "" {
		return false
	}
	h.WriteFailure = reason
	_ = l.writeLocked(h) // the others then name this process as one that does not answer
	return true
}

// writeLocked uses one write, since others may be reading.
func (l *dirLock) writeLocked(h lockOwner) error {
	h.PID = os.Getpid()
	if h.URL == "" {
		h.Token = ""
	}
	l.owner = h
	l.written = nil
	l.hasServed = l.hasServed || !h.Starting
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
	l.written = content
	return nil
}

// readOwner returns the zero value if the owner has not written the file yet.
func readOwner(dir string) (h lockOwner) {
	content, err := os.ReadFile(filepath.Join(dir, lockName))
	if err != nil || json.Unmarshal(content, &h) != nil {
		return lockOwner{}
	}
	return h
}

// release gives up the lock. The file is not removed: another
// process may have opened it and would then lock a file that nobody finds.
func (l *dirLock) release() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var content []byte
	if l.owner.WriteFailure != "" || !l.wasReleased && !l.hasServed {
		content = []byte("{}") // no owner, but the indexes may still be outdated
	}
	l.owner = lockOwner{}
	l.written = nil
	_, _ = l.file.WriteAt(content, 0) // otherwise the remnant says the same
	_ = unlock(l.folder)              // it fails where the lock has failed
	closeFolder(l.folder)
	return errors.Join(l.file.Truncate(int64(len(content))), unlock(l.file), l.file.Close())
}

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

// dirLock is an exclusive lock on a folder, by a lock file in it. The operating system releases the lock however the
// process ends, so it is never stale, and the file stays.
//
// While a server runs, the file has a [lockOwner], which tells other processes how to connect. A clean stop empties the
// file. So if the next start finds any content, the indexes that the server keeps of its messages may be outdated.
type dirLock struct {
	file   *os.File
	folder *os.File // locked too where that is possible, because somebody may delete the file

	hasFileIDs bool // the file system can tell the locked file from a new one of the same name

	lastStopWasClean bool // false at the first start in a folder

	mu         sync.Mutex
	owner      lockOwner // as last written; the zero value after release
	written    []byte    // the file's content, or nil if that is not known
	hasStarted bool      // the server has got through its start
}

// lockOwner is the content of the lock file, as JSON. It describes the process that runs the server.
type lockOwner struct {
	PID   int    `json:"pid"`
	URL   string `json:"url,omitempty"`   // empty without a listener
	Token string `json:"token,omitempty"` // which the listener requires

	Starting   bool `json:"starting,omitempty"`    // also set while it stops: other processes wait in both cases
	SyncAlways bool `json:"sync_always,omitempty"` // the opposite of [Options.NoSync]

	WriteFailure string `json:"write_failure,omitempty"` // why the server cannot write: see full_disk.go
}

func (o lockOwner) runsWithoutListener() bool { return o.PID != 0 && !o.Starting && o.URL == "" }

// lockDir takes the lock of dir, or returns an [InUseError].
func lockDir(dir string) (*dirLock, error) {
	isFirstStart := isMissing(filepath.Join(dir, lockName))
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("embedded: the folder cannot be written: %w%s", err, accessAdvice(dir, err))
	}
	free, err := tryLock(f)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("embedded: %s cannot be locked: %w", f.Name(), err), f.Close())
	}
	if !free {
		owner := readOwner(dir)
		return nil, errors.Join(&InUseError{Dir: dir, PID: owner.PID, URL: owner.URL, owner: owner}, f.Close())
	}
	folder, err := lockFolder(dir)
	if err != nil {
		return nil, errors.Join(err, unlock(f), f.Close())
	}
	l := &dirLock{file: f, folder: folder}
	// The file was just opened. If it seems replaced already, this file system has no stable ids for its files.
	l.hasFileIDs = !l.isReplaced()
	if info, err := f.Stat(); err == nil {
		l.lastStopWasClean = !isFirstStart && info.Size() == 0
	}
	if err := l.writeOwner(lockOwner{Starting: true}); err != nil {
		return nil, errors.Join(err, l.release())
	}
	return l, nil
}

// lockFolder opens and locks the folder itself. If somebody has deleted the lock file of a running server, a new lock
// file is free, but the folder is not. The error is then an [InUseError].
func lockFolder(dir string) (*os.File, error) {
	folder, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("embedded: the folder cannot be read: %w%s", err, accessAdvice(dir, err))
	}
	if free, err := tryLock(folder); err == nil && !free { // an error is ignored: Windows and NFS lock no folders
		return nil, errors.Join(&InUseError{Dir: dir, lockRemoved: true}, folder.Close())
	}
	return folder, nil
}

// isInPlace reports whether the folder's path still leads to the lock file and the data of this server.
func (l *dirLock) isInPlace() bool {
	if countMissingEntries(l.folder.Name()) != 0 { // the lock file or the data is gone
		return false
	}
	if l.hasFileIDs && l.isReplaced() {
		return false
	}
	return !l.isOverwritten()
}

// isOverwritten reports whether the lock file no longer has what this process wrote. That happens when a backup is
// copied over the folder, which isReplaced cannot see, because the file stays the same file. It is false if it cannot
// tell.
func (l *dirLock) isOverwritten() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		return false
	}
	content := make([]byte, len(l.written))
	n, err := l.file.ReadAt(content, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	return !bytes.Equal(content[:n], l.written)
}

// isReplaced reports whether the lock file's name now leads to another file. It is false if it cannot tell.
func (l *dirLock) isReplaced() bool {
	locked, err := l.file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(l.file.Name())
	return err == nil && !os.SameFile(locked, named)
}

// writeOwner writes owner to the lock file, with this process's id and any write failure that was noted.
func (l *dirLock) writeOwner(owner lockOwner) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	owner.WriteFailure = l.owner.WriteFailure
	return l.writeOwnerLocked(owner)
}

// noteWriteFailure records in the lock file that the server cannot write, so that other processes can say why they
// fail. That usually works on a full disk too, because the file's one block has room for the reason. It reports whether
// this is the first failure.
func (l *dirLock) noteWriteFailure(reason string) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	owner := l.owner
	if owner.PID == 0 || owner.WriteFailure != "" { // the lock is released, or a failure is recorded already
		return false
	}
	owner.WriteFailure = reason
	_ = l.writeOwnerLocked(owner) // if it fails, other processes only report that this one does not answer
	return true
}

func (l *dirLock) hasWriteFailure() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owner.WriteFailure != ""
}

// writeOwnerLocked writes owner to the file in a single write, because other processes may be reading it. The caller
// holds l.mu.
func (l *dirLock) writeOwnerLocked(owner lockOwner) error {
	owner.PID = os.Getpid()
	if owner.URL == "" {
		owner.Token = ""
	}
	l.owner = owner
	l.written = nil // unknown, until the write has succeeded
	l.hasStarted = l.hasStarted || !owner.Starting
	content, err := json.Marshal(owner)
	if err == nil {
		err = l.file.Chmod(0o600) // the token is a secret, and an existing file may have a wider mode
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

// readOwner reads the lock file of dir. It returns the zero value if no owner has written a readable one.
func readOwner(dir string) (owner lockOwner) {
	content, err := os.ReadFile(filepath.Join(dir, lockName))
	if err != nil || json.Unmarshal(content, &owner) != nil {
		return lockOwner{}
	}
	return owner
}

// release gives up the lock, and empties the file if the folder is in a clean state. The file is not removed: another
// process may have opened it, and would then lock a file that nobody else can find.
func (l *dirLock) release() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A server that never got through its start has not repaired the indexes after an unclean stop.
	isStillUnclean := !l.lastStopWasClean && !l.hasStarted
	var content []byte
	if l.owner.WriteFailure != "" || isStillUnclean {
		content = []byte("{}") // no owner, but the indexes may be outdated
	}
	l.owner = lockOwner{}
	l.written = nil
	_, _ = l.file.WriteAt(content, 0) // the next start asks only whether the file is empty, which Truncate decides
	_ = unlock(l.folder)              // it fails where folders cannot be locked
	closeFolder(l.folder)
	return errors.Join(l.file.Truncate(int64(len(content))), unlock(l.file), l.file.Close())
}

package cmdutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// CreatePrivateFile creates a new file that only its owner may read. It syncs the directory, too:
// exported messages must survive a power cut once their originals are removed.
func CreatePrivateFile(path string) (*os.File, error) {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, Usagef("%s exists: give another name", path)
	case err != nil:
		return nil, AsUsage(err)
	}
	if runtime.GOOS == "windows" { // Windows cannot sync a directory. There, syncing the file also saves its name
		return out, nil
	}
	dir, err := os.Open(filepath.Dir(path))
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if err != nil {
		return nil, errors.Join(err, out.Close(), os.Remove(path))
	}
	return out, nil
}

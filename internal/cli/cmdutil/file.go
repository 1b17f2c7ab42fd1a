package cmdutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// CreatePrivateFile makes a new file that only its owner may read, and makes its name
// durable, too: what will be removed must be found again after a power cut.
func CreatePrivateFile(path string) (*os.File, error) {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, Usagef("%s exists: give another name", path)
	case err != nil:
		return nil, AsUsage(err)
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

package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// A counter is a folder with one empty file, whose name is the counter's value. Of several processes that rename that
// file at once, only one succeeds. So a counter needs no lock, and a crash cannot leave it half written.

// maxTries is far more than competing processes need. It ends the loop if somebody has put other files into a counter.
const maxTries = 1000

// Add adds n to the counter with this name in folder, and returns the sum once it is on disk. A new counter is 0.
func Add(folder, name string, n int64) (int64, error) {
	counter := filepath.Join(folder, name)
	for range maxTries {
		entries, err := os.ReadDir(counter)
		if errors.Is(err, fs.ErrNotExist) {
			err = createCounter(folder, counter)
		}
		if err != nil {
			return 0, err
		}
		for _, entry := range entries {
			value, err := strconv.ParseInt(entry.Name(), 10, 64)
			if err != nil { // a file manager may have left a file
				continue
			}
			err = os.Rename(filepath.Join(counter, entry.Name()), filepath.Join(counter, strconv.FormatInt(value+n, 10)))
			if err == nil {
				return value + n, Sync(counter)
			}
			if !errors.Is(err, fs.ErrNotExist) {
				return 0, err
			}
		}
	}
	return 0, fmt.Errorf("the folder %s has no file that is named by a number: remove the folder", counter)
}

// createCounter makes the counter appear together with its file, unless another process is faster.
func createCounter(folder, counter string) error {
	draft, err := os.MkdirTemp(folder, "new-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(draft) }() // it is gone if the rename has succeeded
	if err := errors.Join(os.WriteFile(filepath.Join(draft, "0"), nil, 0o600), Sync(draft)); err != nil {
		return err
	}
	renameErr := os.Rename(draft, counter)
	if _, err := os.Stat(counter); err != nil {
		return errors.Join(renameErr, err)
	}
	return Sync(folder)
}

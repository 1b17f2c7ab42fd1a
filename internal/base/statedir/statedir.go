// Package statedir finds the folder for what Holdfast must keep although it has no database, such as the originals of
// edited messages.
package statedir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// fallback is in the working directory. It is for a user without a home, as in a container.
const fallback = "holdfast-data"

// Create returns the absolute path of the folder, and creates it for this user alone if it is missing. If chosen is
// empty, it is the user's state folder.
func Create(chosen string) (string, error) {
	candidates := []string{chosen}
	if chosen == "" {
		candidates = defaults()
	}
	var failures error
	for _, folder := range candidates {
		folder, err := filepath.Abs(folder)
		if err == nil {
			err = mkdirSynced(folder)
		}
		if err == nil {
			return folder, nil
		}
		failures = errors.Join(failures, err)
	}
	return "", fmt.Errorf("set XDG_STATE_HOME to a lasting folder that you may write to: %w", failures)
}

func defaults() []string {
	ofUser := OfUser(os.Getenv)
	switch {
	case filepath.IsAbs(named(os.Getenv)):
		return []string{ofUser}
	case ofUser != "":
		return []string{ofUser, fallback}
	}
	return []string{fallback}
}

func named(getenv func(string) string) string {
	return cmp.Or(getenv("XDG_STATE_HOME"), getenv("LOCALAPPDATA"))
}

// OfUser returns the user's state folder, which may not exist yet, or "" if the user has no home.
func OfUser(getenv func(string) string) string {
	if folder := named(getenv); filepath.IsAbs(folder) {
		return filepath.Join(folder, "holdfast")
	}
	if home := getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "state", "holdfast")
	}
	return ""
}

// mkdirSynced is [os.MkdirAll] for folders that must survive a power cut.
func mkdirSynced(folder string) error {
	parent := filepath.Dir(folder)
	if info, err := os.Stat(folder); (err == nil && info.IsDir()) || parent == folder {
		return err
	}
	if err := mkdirSynced(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o700); err != nil { // unlike Mkdir, it lets another process be faster
		return err
	}
	return Sync(parent)
}

// Sync writes the names in a folder to the disk.
func Sync(folder string) error {
	if runtime.GOOS == "windows" { // Windows cannot sync a folder
		return nil
	}
	dir, err := os.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// brokerEntries are what a broker adds to its folder. Either one shows that a broker has run there.
var brokerEntries = []string{lockName, server.JetStreamStoreDir}

// CheckExists returns a [NoBrokerError] unless a broker has run on dir. It creates nothing.
func CheckExists(dir string) error {
	const mustExist = true
	_, err := prepareFolder(dir, mustExist)
	return err
}

// CheckHasStreams is like [CheckExists], but also fails if the broker has no stream. A command that failed in the wrong
// directory can leave such a broker, and a search for failed messages there would wrongly report that there are none.
func CheckHasStreams(dir string) error {
	const mustExist = true
	dir, err := prepareFolder(dir, mustExist)
	if err != nil {
		return err
	}
	// Each stream is a folder. After a start that was killed, one may exist only in the backup that the start had made.
	if hasNoFolders(streamsDir(dir)) && hasNoFolders(backup{dir: dir}.path()) {
		return &NoBrokerError{Dir: dir, folderExists: true}
	}
	return nil
}

// hasNoFolders reports whether dir is missing or has only plain files. It is false if dir cannot be read.
func hasNoFolders(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !e.Type().IsRegular() })
}

// prepareFolder returns the absolute path of dir. With mustExist, it fails unless a broker has run there. Otherwise it
// creates the folder if necessary.
func prepareFolder(dir string, mustExist bool) (string, error) {
	if dir == "" {
		return "", errors.New("embedded: a folder must be named")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("embedded: %w", err)
	}
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return "", fmt.Errorf("embedded: %s is a file; the broker needs a folder", dir)
	}
	if mustExist {
		if countMissingEntries(dir) == len(brokerEntries) {
			return "", &NoBrokerError{Dir: dir, folderExists: err == nil} // err is that of Stat
		}
		return dir, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("embedded: the folder cannot be made: %w", err)
	}
	return dir, nil
}

// countMissingEntries says how many of brokerEntries dir lacks.
func countMissingEntries(dir string) (missing int) {
	for _, name := range brokerEntries {
		if isMissing(filepath.Join(dir, name)) {
			missing++
		}
	}
	return missing
}

// isMissing reports whether path certainly does not exist.
func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

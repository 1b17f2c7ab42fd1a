package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// globalAccount is the account of clients that do not log in.
const globalAccount = "$G"

// checkRestored refuses a folder with a stream whose messages the server could not read. The server would
// only log that and start without the stream, and creating it again would overwrite the messages.
func (s *Server) checkRestored() error {
	account, err := s.nats.JszAccount(&server.JSzOptions{Account: globalAccount, Streams: true})
	if err != nil {
		return fmt.Errorf("embedded: the broker on %s: %w", s.dir, err)
	}
	restored := map[string]bool{}
	for _, stream := range account.Streams {
		restored[stream.Name] = true
	}
	streams := filepath.Join(s.dir, server.JetStreamStoreDir, globalAccount, "streams")
	entries, err := os.ReadDir(streams)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("embedded: %w", err)
	}
	for _, e := range entries {
		dir := filepath.Join(streams, e.Name())
		// A name with a dot is a stream that was being deleted.
		if restored[e.Name()] || strings.HasPrefix(e.Name(), ".") || !hasMessages(dir) {
			continue
		}
		return fmt.Errorf("embedded: stream %q cannot be read and its messages are still there: put a good copy of %s in its place, or move it away (%s)",
			e.Name(), dir, s.log.recentLines())
	}
	return nil
}

// removeIncompleteMetadata removes the description of each stream or consumer that a kill has left without
// its checksum. The server has skipped it. It would make it again without writing the checksum,
// and then fail to read it at the next start. checkRestored has checked that it has no messages.
func removeIncompleteMetadata(dir string) (err error) {
	for _, pattern := range []string{"jetstream/*/streams/*/meta.inf", "jetstream/*/streams/*/obs/*/meta.inf"} {
		found, _ := fs.Glob(os.DirFS(dir), pattern) // only a bad pattern fails
		for _, file := range found {
			if _, sum := os.Stat(filepath.Join(dir, filepath.Dir(file), "meta.sum")); errors.Is(sum, fs.ErrNotExist) {
				err = errors.Join(err, os.Remove(filepath.Join(dir, file)))
			}
		}
	}
	return err
}

// hasMessages tells a stream with messages from one whose creation was cut off.
func hasMessages(dir string) bool {
	blocks, err := filepath.Glob(filepath.Join(dir, "msgs", "*.blk"))
	if err != nil {
		return false
	}
	for _, b := range blocks {
		if info, err := os.Stat(b); err == nil && info.Size() > 0 {
			return true
		}
	}
	return false
}

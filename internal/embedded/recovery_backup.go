package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	backupName = "holdfast.starting"

	// roomToStart is ample for what the server writes while it opens its streams.
	roomToStart = 1 << 20
)

// backup protects the streams while the server starts, because the server deletes a stream that it fails to open. The
// backup is a folder with a second hard link to each of the streams' files, so it copies no data. dir is the broker's
// folder.
type backup struct{ dir string }

func (b backup) path(names ...string) string {
	return filepath.Join(b.dir, backupName, filepath.Join(names...))
}

// create links the files of streams. Where links are not possible, there is no backup. It then at least checks that the
// disk has room, because a full disk would make the server delete streams.
func (b backup) create(streams []storedStream) error {
	// Windows may refuse to remove any link of a file that the server has open.
	if runtime.GOOS != "windows" {
		if err := b.link(streams); err == nil {
			return nil
		}
	}
	if err := b.remove(); err != nil {
		return err
	}
	if err := checkWritable(b.dir, roomToStart); err != nil {
		return fmt.Errorf("embedded: the broker does not start, because it could lose messages: %w; make room on that disk", err)
	}
	return nil
}

func (b backup) link(streams []storedStream) error {
	for _, s := range streams {
		for name := range s.files {
			if err := linkFile(s.path(name), b.path(s.name, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// linkFile makes a hard link, and creates the folder of the new name if necessary.
func linkFile(from, to string) error {
	err := os.Link(from, to)
	// Try several times: after deleting a stream, the server removes the empty folders above it one by one, and may
	// remove one that was just created.
	for try := 0; try < 3 && errors.Is(err, fs.ErrNotExist); try++ {
		if err = os.MkdirAll(filepath.Dir(to), 0o700); err == nil {
			err = os.Link(from, to)
		}
	}
	return err
}

// bytesCutOff returns by how much the server has truncated a stream's file. before describes the file as it was before
// the start. The function measures that same file, under either of its links. So it returns 0 if the server has
// replaced or removed the file, as it does in normal work.
func (b backup) bytesCutOff(s storedStream, name string, before fs.FileInfo) int64 {
	for _, path := range []string{b.path(s.name, name), s.path(name)} {
		if now, err := os.Stat(path); err == nil && os.SameFile(before, now) {
			return before.Size() - now.Size()
		}
	}
	return 0
}

// restore puts back each stream that the server has deleted, and returns their names.
func (b backup) restore() (restored []string, err error) {
	streams, err := os.ReadDir(b.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("embedded: %w%s", err, accessAdvice(b.dir, err))
	}
	for _, e := range streams {
		target := filepath.Join(streamsDir(b.dir), e.Name())
		// A stream was deleted if the backup has its description (the metadata file), and its own folder does not.
		isBackedUp := !isMissing(b.path(e.Name(), server.JetStreamMetaFile))
		wasDeleted := isBackedUp && isMissing(filepath.Join(target, server.JetStreamMetaFile))
		if !wasDeleted {
			continue
		}
		if err := restoreStream(b.path(e.Name()), target); err != nil {
			return nil, fmt.Errorf("embedded: stream %q is kept in %s, and the next start tries again to put it back: %w%s", e.Name(), b.path(), err, accessAdvice(b.dir, err))
		}
		restored = append(restored, e.Name())
	}
	return restored, nil
}

// restoreStream links a stream's files back. It links the description last, because that marks the stream as whole: if
// a kill interrupts it, the next start tries again.
func restoreStream(from, to string) error {
	restore := func(name string) error {
		// A file that exists was put back by an earlier try, or was not deleted.
		if err := linkFile(filepath.Join(from, name), filepath.Join(to, name)); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	}
	err := fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || name == server.JetStreamMetaFile {
			return err
		}
		return restore(name)
	})
	if err != nil {
		return err
	}
	return restore(server.JetStreamMetaFile)
}

func (b backup) remove() error {
	if err := os.RemoveAll(b.path()); err != nil {
		return fmt.Errorf("embedded: %w%s", err, accessAdvice(b.dir, err))
	}
	return nil
}

package embedded

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"
)

// The server's names for its files.
const (
	globalAccount = "$G" // the account of clients that have none of their own
	messagesName  = "msgs"
	consumersName = "obs"
	blockSuffix   = ".blk"
	indexName     = "index.db"
)

// probeName is a file that tests whether a folder can be written. The name is fixed, so that repeated kills leave at
// most one such file in a folder.
const probeName = "holdfast.probe"

func streamsDir(dir string) string {
	return filepath.Join(dir, server.JetStreamStoreDir, globalAccount, "streams")
}

// storedStream is the folder of a stream, as it was before the server read it.
type storedStream struct {
	name  string
	dir   string
	files map[string]fs.FileInfo // by their path below dir
}

func (s *storedStream) path(name string) string { return filepath.Join(s.dir, name) }

// listStreams returns the streams in the broker's folder dir. It fails for some of the faults for which the server
// would delete or skip a stream, such as a file that this user cannot write.
func listStreams(dir string) ([]storedStream, error) {
	streams, err := readStreams(streamsDir(dir))
	if _, failed := errors.AsType[*fs.PathError](err); failed {
		advice := cmp.Or(accessAdvice(dir, err), "; if the disk is full, make room, and otherwise repair that file or move it away")
		return nil, fmt.Errorf("embedded: the broker does not start, because it would lose messages: %w%s", err, advice)
	}
	return streams, err
}

func readStreams(dir string) (streams []storedStream, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) { // the server creates it, or says why it cannot
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		s := storedStream{name: e.Name(), dir: filepath.Join(dir, e.Name()), files: map[string]fs.FileInfo{}}
		if e.Type().IsRegular() { // a stream is a folder
			continue
		}
		if strings.HasPrefix(s.name, ".") {
			// The server gives such a name to a stream that it is deleting, and finishes that at its start. It removes
			// the metadata file first, so a folder that still has one is somebody's copy.
			if !isMissing(s.path(server.JetStreamMetaFile)) {
				return nil, fmt.Errorf("embedded: the broker would delete %s, because that name begins with a dot: move it out of %s", s.dir, dir)
			}
			continue
		}
		if err := s.readFolder("."); err != nil {
			return nil, err
		}
		if s.files[server.JetStreamMetaFileKey] != nil {
			return nil, fmt.Errorf("embedded: the broker would delete stream %q, because %s says that it is encrypted: move the stream out of %s",
				s.name, s.path(server.JetStreamMetaFileKey), dir)
		}
		streams = append(streams, s)
	}
	return streams, checkWritable(dir, 0) // an empty file tests the permission
}

// readFolder adds the files in a folder of the stream to s.files, and those in its subfolders. It checks that each can
// be opened for writing, as the server will open it. It follows symbolic links, because the server does.
func (s *storedStream) readFolder(folder string) error {
	if err := checkWritable(s.path(folder), 0); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.path(folder))
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := filepath.Join(folder, e.Name())
		info, err := os.Stat(s.path(name))
		if err != nil {
			return err
		}
		// The server opens anything with a block's name as a file, so a folder of that name must fail here too.
		isBlock := folder == messagesName && strings.HasSuffix(name, blockSuffix)
		if info.IsDir() && !isBlock {
			err = s.readFolder(name)
		} else {
			s.files[name], err = statWritable(s.path(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func statWritable(path string) (fs.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// checkWritable writes size bytes into a new file in dir, and removes it.
func checkWritable(dir string, size int) error {
	probe := filepath.Join(dir, probeName)
	err := os.WriteFile(probe, make([]byte, size), 0o600)
	removal := os.Remove(probe)
	if failure, failed := errors.AsType[*fs.PathError](cmp.Or(err, removal)); failed {
		return &fs.PathError{Op: "write in", Path: dir, Err: failure.Err}
	}
	return nil
}

// hasMessages tells a stream with messages from one whose creation was cut off.
func (s *storedStream) hasMessages() bool {
	for name, info := range s.files {
		if strings.HasSuffix(name, blockSuffix) && info.Size() > 0 {
			return true
		}
	}
	return false
}

// remove removes a file of the stream, if it has that file.
func (s *storedStream) remove(name string) error {
	delete(s.files, name)
	if err := os.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("embedded: clearing up after a crash: %w", err)
	}
	return nil
}

// removeUnsafeIndex prevents a crash at the start. A stream with scheduled messages or TTLs keeps its timers in files.
// If such a file is missing or outdated, the server rebuilds it from the blocks of messages. If it finds an index, it
// reads the blocks unchecked, and a damaged block would crash the process. Without the index it first checks every
// block, as after a kill.
func (s *storedStream) removeUnsafeIndex() error {
	indexPath := filepath.Join(messagesName, indexName)
	index := s.files[indexPath]
	description, err := os.ReadFile(s.path(server.JetStreamMetaFile))
	var config server.StreamConfig
	if index == nil || err != nil || json.Unmarshal(description, &config) != nil {
		return nil // there is no index, or the server skips the stream
	}
	// sched.db has the timers of scheduled messages, and thw.db those of TTLs.
	for name, isUsed := range map[string]bool{"sched.db": config.AllowMsgSchedules, "thw.db": config.AllowMsgTTL} {
		timers := s.files[filepath.Join(messagesName, name)]
		// The server writes the timers after the index, so an older file is outdated.
		needsRebuild := timers == nil || timers.Size() == 0 || timers.ModTime().Before(index.ModTime())
		if isUsed && needsRebuild {
			return s.remove(indexPath)
		}
	}
	return nil
}

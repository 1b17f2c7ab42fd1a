package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"time"
)

// After a failed write, the NATS server stores nothing more until it is restarted. It also limits its storage to three
// quarters of what was free at its start, whatever is free later. So the process that runs the server restarts it once
// the disk has room. That is the same stop and start as after an exit, and all processes reconnect as they do then.
//
// Until then the server stays up, because a start on a full disk would fail, and its messages can still be read.

const (
	// minRoom is what must be free for a restart: the size of the server's largest file of messages.
	minRoom = 8 << 20

	roomPoll = time.Second

	// A restart redelivers the messages that were running, and they count it as a crash. A fault that is no full disk
	// would come back at once, so the wait doubles until a server has worked for maxRestartWait.
	firstRestartWait = time.Second
	maxRestartWait   = 5 * time.Minute

	roomTestName = "holdfast.room"
)

// restartAfterFullDisk replaces server if it has run out of room, once there is some again. It returns when server has
// stopped. lastWait preceded the restart that has led to server, and is 0 if there was none.
func (s *Shared) restartAfterFullDisk(server *Server, lastWait time.Duration) {
	startedAt := time.Now()
	select {
	case <-server.stopping:
		return
	case <-server.outOfRoom:
	}
	restartWait := nextRestartWait(lastWait, time.Since(startedAt))
	if !server.awaitRoom(restartWait) {
		return
	}
	s.lastRestartWait.Store(int64(restartWait))
	server.logger.Warn("holdfast: the embedded broker starts again, because its disk has room", "folder", s.dir)
	_ = server.Close() // it can only fail at the lock file, which the next start writes again
	// Start the next one now, unless another process is quicker. This process may need no connection for a long time.
	conn, err := s.InProcessConn()
	if err == nil {
		_ = conn.Close() // nothing was sent
	} else if s.closed.Err() == nil {
		server.logger.Error("holdfast: the embedded broker did not start again; each new connection retries that", "error", err)
	}
}

func nextRestartWait(last, workedFor time.Duration) time.Duration {
	if workedFor >= maxRestartWait {
		return firstRestartWait
	}
	return min(max(2*last, firstRestartWait), maxRestartWait)
}

// awaitRoom waits for atLeast, and then until a restart would help. It returns false if the server stops meanwhile.
func (s *Server) awaitRoom(atLeast time.Duration) bool {
	for wait := atLeast; ; wait = roomPoll {
		select {
		case <-s.stopping:
			return false
		case <-time.After(wait):
		}
		if s.wouldGainByRestart() {
			return true
		}
	}
}

func (s *Server) wouldGainByRestart() bool {
	free, isKnown := freeSpace(s.dir)
	if isKnown && free < minRoom { // the test below would take the last room from other programs
		return false
	}
	if s.lock.hasWriteFailure() {
		return testRoom(s.dir) == nil
	}
	// The server is only at its own limit, and works again by itself if messages are consumed.
	stats, err := s.nats.Jsz(nil)
	return err == nil && isKnown && limitWouldRise(stats.Config.MaxStore, int64(stats.Store), free)
}

// limitWouldRise reports whether a start would set a notably higher limit on the server's storage.
func limitWouldRise(limit, used, free int64) bool {
	next := (used + free) / 4 * 3
	return next-limit >= max(minRoom, limit/10)
}

// testRoom writes minRoom bytes to the folder. The free space does not show a quota, or a disk that has become
// read-only.
func testRoom(dir string) error {
	path := filepath.Join(dir, roomTestName)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(path) }() // if it stays, the next test overwrites it
	if _, err = f.Write(make([]byte, minRoom)); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

package embedded

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// folderCheckInterval bounds how long a server goes on confirming messages after its folder was removed.
const folderCheckInterval = 50 * time.Millisecond

// Server is a running server on one folder. It stops by itself if it is displaced: if that folder or its lock file is
// removed, moved or overwritten. Its methods may be called concurrently.
type Server struct {
	dir    string
	url    string
	token  string
	nats   *server.Server
	lock   *dirLock
	log    *serverLog
	logger *slog.Logger

	close             func() error  // calls stop once
	stopDisplacedOnce func()        // calls stopDisplaced once
	stopping          chan struct{} // closed when close begins

	outOfRoom     chan struct{} // closed once a write has failed, or the storage is at its limit
	noteOutOfRoom func()        // closes outOfRoom once
}

// Start starts a server on dir, and creates dir with owner-only access if needed. It returns when
// JetStream is ready and has read the folder. Errors name the folder and the remedy; callers may check for
// [ErrInUse].
func Start(dir string, o Options) (*Server, error) {
	opts := &server.Options{
		ServerName: "holdfast-embedded",
		JetStream:  true,
		NoSigs:     true, // the program handles signals itself
	}
	if err := o.apply(opts); err != nil {
		return nil, err
	}
	dir, err := prepareFolder(dir, o.MustExist)
	if err != nil {
		return nil, err
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	opts.StoreDir = handlePath(lock.folder) // on Linux, this path follows the open folder, even if that is moved
	s := &Server{dir: dir, lock: lock, logger: o.logger(), token: rand.Text(), stopping: make(chan struct{}), outOfRoom: make(chan struct{})}
	s.noteOutOfRoom = sync.OnceFunc(func() { close(s.outOfRoom) })
	s.log = &serverLog{storeDir: opts.StoreDir, dir: dir, onWriteFailure: s.reportWriteFailure, onStorageLimit: s.noteOutOfRoom}
	opts.CustomClientAuthentication = tokenAuth{s.token}
	s.close = sync.OnceValue(s.stop)
	s.stopDisplacedOnce = sync.OnceFunc(s.stopDisplaced)
	if s.nats, err = server.NewServer(opts); err != nil {
		return nil, errors.Join(fmt.Errorf("embedded: the broker on %s: %w", dir, err), lock.release())
	}
	s.nats.SetLogger(s.log, false, false) // no debug and no trace lines
	if err := s.start(o); err != nil {
		return nil, err
	}
	s.log.forwardTo(s.logger)
	go s.watchFolder()
	return s, nil
}

// start starts the server, waits until it is ready, and writes its address to the lock file. If it fails, the server is
// closed, though after a timeout only once it has finished reading the folder.
func (s *Server) start(o Options) error {
	timeout := o.startTimeout()
	started := make(chan error, 1)
	go func() { started <- s.startAndCheckFolder() }()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var err error
	select {
	case err = <-started:
	case <-timer.C:
		// Keep the lock until the server has finished reading, so that no second one opens the folder meanwhile.
		go func() {
			if err := <-started; err != nil {
				s.logger.Error("holdfast: the embedded broker has failed to start", "error", err)
			}
			_ = s.Close()
		}()
		return fmt.Errorf("embedded: the broker on %s is not ready after %v: it is still reading what it holds", s.dir, timeout)
	}
	if err == nil {
		if addr := s.nats.Addr(); addr != nil {
			s.url = "nats://" + addr.String()
		}
		err = s.lock.writeOwner(lockOwner{URL: s.url, Token: s.token, SyncAlways: !o.NoSync})
	}
	if err != nil {
		return errors.Join(err, s.Close())
	}
	return nil
}

// watchFolder stops the server once it is displaced.
func (s *Server) watchFolder() {
	tick := time.NewTicker(folderCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.stopping:
			return
		case <-tick.C:
			if s.stopIfDisplaced() {
				return
			}
		}
	}
}

// stopIfDisplaced stops the server if it is displaced, because other processes could no longer find it, and would start
// a second one. It reports whether the server has stopped, now or earlier.
func (s *Server) stopIfDisplaced() bool {
	if s.lock.isInPlace() && !s.isStopping() {
		return false
	}
	s.stopDisplacedOnce()
	return true
}

func (s *Server) isStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

func (s *Server) stopDisplaced() {
	if !s.isStopping() { // once the server is stopping, removing its folder is no error
		s.logger.Error("holdfast: the embedded broker stops, because its folder or lock file was overwritten, removed or moved; this process will use the next broker there", "folder", s.dir)
	}
	_ = s.Close() // it can only fail at the lock file, which is gone
}

func (s *Server) reportWriteFailure(reason string) {
	if first := s.lock.noteWriteFailure(reason); first {
		s.logger.Error("holdfast: the embedded broker could not write to its disk: make room there, and it recovers by itself",
			"folder", s.dir, "pid", os.Getpid(), "error", reason)
	}
	s.noteOutOfRoom()
}

// InProcessConn returns a new connection to the server that uses no network,
// as nats.InProcessServer asks for. After Close it returns an error.
func (s *Server) InProcessConn() (net.Conn, error) { return s.nats.InProcessConn() }

// URL is where other processes of this machine reach the server, or empty without a listener. It lacks the token that a
// client needs: see [Server.Login].
func (s *Server) URL() string { return s.url }

// Login is URL with the token that a client needs. It is a secret.
func (s *Server) Login() string { return urlWithToken(s.url, s.token) }

// Dir is the folder, as an absolute path.
func (s *Server) Dir() string { return s.dir }

// Close stops the server cleanly and then lets go of the folder. Connections
// end; clients should be closed first. A further call waits for the first and
// returns the same.
func (s *Server) Close() error { return s.close() }

func (s *Server) stop() error {
	close(s.stopping)
	_ = s.lock.writeOwner(lockOwner{Starting: true}) // asks other processes to wait; the stop works without it
	s.nats.Shutdown()
	s.nats.WaitForShutdown()
	return s.lock.release()
}

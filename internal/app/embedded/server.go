package embedded

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Server is a running server on one folder. Its methods may be called
// concurrently.
type Server struct {
	dir   string
	url   string
	token string
	nats  *server.Server
	lock  *dirLock
	log   *serverLog
	close func() error
}

// Start starts a server on dir, and creates dir with owner-only access if needed. It returns when
// JetStream is ready and has read the folder. Errors name the folder and the remedy; callers may check for
// [ErrInUse].
func Start(dir string, o Options) (*Server, error) {
	opts := &server.Options{
		ServerName: "holdfast-embedded",
		JetStream:  true,
		NoSigs:     true, // signals are the program's
	}
	if err := o.apply(opts); err != nil {
		return nil, err
	}
	dir, err := makeFolder(dir)
	if err != nil {
		return nil, err
	}
	opts.StoreDir = dir
	l, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir, lock: l, log: new(serverLog), token: rand.Text()}
	opts.CustomClientAuthentication = tokenAuth{s.token}
	s.close = sync.OnceValue(s.stop)
	if s.nats, err = server.NewServer(opts); err != nil {
		return nil, errors.Join(fmt.Errorf("embedded: the broker on %s: %w", dir, err), l.release())
	}
	s.nats.SetLogger(s.log, false, false)
	if err := s.start(o); err != nil {
		return nil, err
	}
	s.log.forwardTo(o.Logger)
	return s, nil
}

func makeFolder(dir string) (string, error) {
	if dir == "" {
		return "", errors.New("embedded: a folder must be named")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("embedded: %w", err)
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return "", fmt.Errorf("embedded: %s is a file; the broker needs a folder", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("embedded: the folder cannot be made: %w", err)
	}
	return dir, nil
}

// start waits until the server is ready and tells the lock file where it
// listens. When it fails, everything is closed.
func (s *Server) start(o Options) error {
	wait := o.wait()
	started := make(chan struct{})
	go func() {
		defer close(started)
		s.nats.Start()
	}()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-started:
	case <-timer.C:
		// The lock is kept until reading has ended: nobody else may open the
		// folder under it.
		go func() {
			<-started
			_ = s.Close()
		}()
		return fmt.Errorf("embedded: the broker on %s is not ready after %v: it is still reading what it holds", s.dir, wait)
	}
	err := s.checkStarted()
	if err == nil {
		err = s.lock.writeOwner(lockOwner{URL: s.url, Token: s.token, SyncAlways: o.SyncAlways})
	}
	if err != nil {
		return errors.Join(err, s.Close())
	}
	return nil
}

// checkStarted checks that the server is fully up. The server reports startup failures only in its log.
func (s *Server) checkStarted() error {
	if why := s.log.fatalLine(); why != "" {
		return fmt.Errorf("embedded: the broker on %s did not start: %s", s.dir, why)
	}
	if !s.nats.JetStreamEnabled() {
		return fmt.Errorf("embedded: the broker on %s did not start: no JetStream; %s", s.dir, s.log.recentLines())
	}
	if addr := s.nats.Addr(); addr != nil {
		s.url = "nats://" + addr.String()
	}
	if err := s.checkRestored(); err != nil {
		return err
	}
	if err := removeIncompleteMetadata(s.dir); err != nil {
		return fmt.Errorf("embedded: clearing up after a killed process: %w", err)
	}
	return nil
}

// InProcessConn returns a new connection to the server that uses no network,
// as nats.InProcessServer asks for. After Close it returns an error.
func (s *Server) InProcessConn() (net.Conn, error) { return s.nats.InProcessConn() }

// URL is where other processes of this machine reach the server; empty without
// a listener. It lets nobody in: see [Server.Login].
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
	s.nats.Shutdown()
	s.nats.WaitForShutdown()
	return s.lock.release()
}

package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	anyLoopbackPort = "127.0.0.1:0"
	ownerPoll       = 50 * time.Millisecond

	// removalTime is how long a folder may take to be removed whole. A server that started meanwhile would keep it alive.
	removalTime = time.Second
)

// Shared reaches the server of a folder, whichever process has it. If none does, this one starts it, also after the last
// owner has exited. Its methods may be called concurrently.
type Shared struct {
	dir    string
	closed context.Context
	close  context.CancelFunc

	process atomic.Pointer[ownerProcess] // not under mu, which is held while a server starts

	mu      sync.Mutex
	options Options
	server  *Server // nil while another process has the folder
	owner   lockOwner
}

// Share returns once the folder has a server. That always listens, for the other processes.
func Share(ctx context.Context, dir string, o Options) (*Shared, error) {
	dir, err := prepareFolder(dir, o.MustExist)
	if err != nil {
		return nil, err
	}
	o.Listen = cmp.Or(o.Listen, anyLoopbackPort)
	s := &Shared{dir: dir, options: o}
	s.closed, s.close = context.WithCancel(context.Background())
	conn, err := s.dialOrStart(ctx)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.options.MustExist = true // an empty broker must not pose as one that was deleted
	if conn != nil {
		_ = conn.Close() // nothing was written
		s.warnOfIgnoredOptions()
	}
	return s, nil
}

func (s *Shared) warnOfIgnoredOptions() {
	_, port, _ := net.SplitHostPort(s.options.Listen) // Start has checked it
	otherPort := port != "0" && !strings.HasSuffix(s.owner.URL, ":"+port)
	if s.options.Logger != nil && (otherPort || s.options.SyncAlways && !s.owner.SyncAlways) {
		s.options.Logger.Warn("holdfast: another process runs the embedded broker without your listen or sync: give all processes the same URL", "pid", s.owner.PID)
	}
}

// InProcessConn is for nats.InProcessServer. The connection needs [Shared.Token].
func (s *Shared) InProcessConn() (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Err() != nil {
		return nil, net.ErrClosed
	}
	if s.server != nil && s.server.stopIfDisplaced() {
		s.server = nil
	}
	if s.server == nil {
		if countMissingEntries(s.dir) == 1 && !wait.Sleep(s.closed, removalTime) {
			return nil, net.ErrClosed
		}
		if conn, err := s.dialOrStart(s.closed); conn != nil || err != nil {
			return conn, err
		}
	}
	return s.server.InProcessConn()
}

// Token is for the latest connection. It is a secret.
func (s *Shared) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner.Token
}

// ServerProcess implements [optional.ServerProcessFinder].
func (s *Shared) ServerProcess() optional.ServerProcess { return s.process.Load() }

// dialOrStart returns no connection if it has started the server. It waits for an owner that is starting or stopping.
func (s *Shared) dialOrStart(ctx context.Context) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.options.wait())
	defer cancel()
	var refused refusals
	for {
		s.server, err = Start(s.dir, s.options)
		if err == nil {
			s.process.Store(&ownerProcess{dir: s.dir, owner: lockOwner{PID: os.Getpid(), Token: s.server.token}, isSelf: true})
		}
		inUse, hasOwner := errors.AsType[*InUseError](err)
		if !hasOwner || inUse.owner.isPrivate() {
			return nil, err
		}
		if inUse.URL != "" {
			s.owner = inUse.owner
			s.process.Store(&ownerProcess{dir: s.dir, owner: s.owner})
			s.options.SyncAlways = s.options.SyncAlways || s.owner.SyncAlways // its successor keeps the promise
			if conn, err = new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(inUse.URL, "nats://")); err == nil {
				return conn, nil
			}
			if ctx.Err() == nil && refused.add(s.owner, err) {
				return nil, fmt.Errorf("embedded: %w", ownerProcess{dir: s.dir, owner: s.owner}.elsewhereError())
			}
		}
		if !wait.Sleep(ctx, ownerPoll) {
			if inUse.PID == 0 {
				return nil, fmt.Errorf("%w: %w", inUse, ctx.Err())
			}
			return nil, fmt.Errorf("embedded: %w: %w", ctx.Err(), ownerProcess{dir: s.dir, owner: inUse.owner}.silenceError())
		}
	}
}

// Close stops the server, if this process has it.
func (s *Shared) Close() error {
	s.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		return nil
	}
	return s.server.Close()
}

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

	// ownerPoll is how often a process tries again while the folder's owner is starting or stopping.
	ownerPoll = 50 * time.Millisecond

	// waitForRemoval is how long a process waits if the folder is half removed. A server that started meanwhile would
	// create new files, and keep the removal from finishing.
	waitForRemoval = time.Second
)

// Shared connects to the server of a folder, whichever process runs it. That process is the owner. If there is none, as
// after the last owner has exited, the next connection starts the server in this process. The owner also restarts
// its server after a full disk. Its methods may be called concurrently.
type Shared struct {
	dir    string
	closed context.Context // ends with Close
	close  context.CancelFunc

	process atomic.Pointer[ownerProcess] // the current owner; not under mu, which is held while a server starts

	lastRestartWait atomic.Int64 // a time.Duration: see [Shared.restartAfterFullDisk]

	mu      sync.Mutex
	options Options
	server  *Server   // nil while another process is the owner
	owner   lockOwner // from the lock file of the last other process that was the owner
}

// Share connects to the server of dir, or starts it. A server that it starts always has a listener, so that other
// processes can share it.
func Share(ctx context.Context, dir string, o Options) (*Shared, error) {
	dir, err := prepareFolder(dir, o.MustExist)
	if err != nil {
		return nil, err
	}
	o.Listen = cmp.Or(o.Listen, anyLoopbackPort)
	s := &Shared{dir: dir, options: o}
	s.closed, s.close = context.WithCancel(context.Background())
	s.mu.Lock() // a server that starts here may soon be restarted
	conn, err := s.dialOrStart(ctx)
	// If the folder is deleted later, reconnecting must not create it again. A new, empty broker would hide that the
	// messages are gone.
	s.options.MustExist = true
	s.mu.Unlock()
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if conn != nil { // another process is the owner
		_ = conn.Close() // it was only a test
		s.warnOfOtherPort()
	}
	return s, nil
}

func (s *Shared) warnOfOtherPort() {
	_, port, _ := net.SplitHostPort(s.options.Listen) // Start has checked it
	otherPort := port != "0" && !strings.HasSuffix(s.owner.URL, ":"+port)
	if s.options.Logger != nil && otherPort {
		s.options.Logger.Warn("holdfast: another process runs the embedded broker on another port than your listen: give all processes the same URL", "pid", s.owner.PID)
	}
}

// InProcessConn returns a new connection to the server, as nats.InProcessServer needs it. Despite the name, that is a
// TCP connection if another process is the owner. The client must then send [Shared.Token].
func (s *Shared) InProcessConn() (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Err() != nil {
		return nil, net.ErrClosed
	}
	if s.server != nil {
		if stopped := s.server.stopIfDisplaced(); stopped {
			s.server = nil
		}
	}
	if s.server == nil {
		isHalfRemoved := countMissingEntries(s.dir) == 1 // of the lock file and the data, one is gone
		if isHalfRemoved && !wait.Sleep(s.closed, waitForRemoval) {
			return nil, net.ErrClosed
		}
		if conn, err := s.dialOrStart(s.closed); conn != nil || err != nil {
			return conn, err
		}
		// Neither a connection nor an error: this process has started the server.
	}
	return s.server.InProcessConn()
}

// Token returns the token that a TCP connection from InProcessConn must send. It is a secret.
func (s *Shared) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner.Token
}

// ServerProcess implements [optional.ServerProcessFinder].
func (s *Shared) ServerProcess() optional.ServerProcess { return s.process.Load() }

// dialOrStart starts the server, or connects to the owner if the folder has one. If it has started the server, it sets
// s.server and returns no connection. It waits for an owner that is starting or stopping.
func (s *Shared) dialOrStart(ctx context.Context) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.options.startTimeout())
	defer cancel()
	var refused refusals // detects an owner in another container or on another machine
	for {
		s.server, err = Start(s.dir, s.options)
		if err == nil {
			s.process.Store(&ownerProcess{dir: s.dir, owner: lockOwner{PID: os.Getpid(), Token: s.server.token}, isSelf: true})
			go s.restartAfterFullDisk(s.server, time.Duration(s.lastRestartWait.Load()))
		}
		inUse, hasOwner := errors.AsType[*InUseError](err)
		if !hasOwner || inUse.owner.runsWithoutListener() {
			// The server has started (err is nil), or has failed to, or its owner has no listener to connect to.
			return nil, err
		}
		if inUse.URL != "" { // otherwise the owner is starting or stopping
			s.owner = inUse.owner
			s.process.Store(&ownerProcess{dir: s.dir, owner: s.owner})
			// If this process takes over later, it must flush to the disk as often as the owner has.
			s.options.NoSync = s.options.NoSync && !s.owner.SyncAlways
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(inUse.URL, "nats://"))
			if err == nil {
				return conn, nil
			}
			if ctx.Err() == nil {
				if hasLasted := refused.add(s.owner, err); hasLasted {
					return nil, fmt.Errorf("embedded: %w", ownerProcess{dir: s.dir, owner: s.owner}.otherMachineError())
				}
			}
		}
		if !wait.Sleep(ctx, ownerPoll) {
			if inUse.PID == 0 { // the lock file names no process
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

package embedded

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// OwnerError says what is wrong with the process that runs the broker of a folder.
type OwnerError struct {
	PID int

	// Ended means that the next process takes over. In all other cases, the text has the cure.
	Ended bool

	text string
}

func (e *OwnerError) Error() string { return e.text }

// Is reports whether target is [optional.ErrServerProcess].
func (e *OwnerError) Is(target error) bool { return target == optional.ErrServerProcess }

// ownerProcess is the process that ran the server when a connection was made.
type ownerProcess struct {
	dir    string
	owner  lockOwner
	isSelf bool
}

func (p ownerProcess) String() string {
	return fmt.Sprintf("process %d, which runs the embedded broker on %s", p.owner.PID, p.dir)
}

// Explain implements [optional.ServerProcess].
func (p ownerProcess) Explain(symptom optional.Symptom) error {
	now := readOwner(p.dir)
	hasStopped := symptom == optional.Disconnected || now.Token != p.owner.Token || symptom == optional.Unspecific && p.refusesConnections()
	switch {
	case hasStopped && p.isSelf:
		return nil // the server has logged why
	case hasStopped:
		text := fmt.Sprintf("process %d has ended, or no longer runs the embedded broker on %s", p.owner.PID, p.dir)
		return &OwnerError{PID: p.owner.PID, Ended: true, text: text}
	case now.WriteFailure != "":
		return p.errorf("could not write to its disk (%s), and does not recover by itself: restart process %d once there is room", now.WriteFailure, p.owner.PID)
	case symptom == optional.OutOfStorage:
		return p.errorf("has used up three quarters of the disk space that was free at its start: restart process %d once there is more room", p.owner.PID)
	case symptom == optional.Silent && !p.isSelf:
		return p.silenceError()
	}
	return nil
}

// refusesConnections shows a kill, which leaves the lock file as it was. The system still accepts connections for a paused process.
func (p ownerProcess) refusesConnections() bool {
	listener, err := url.Parse(p.owner.URL)
	if err != nil || listener.Host == "" {
		return false
	}
	conn, err := net.DialTimeout("tcp", listener.Host, time.Second)
	if err != nil {
		return !os.IsTimeout(err)
	}
	defer func() { _ = conn.Close() }() // nothing was sent
	// A killed process can lose its connections before its listener. That then closes this one in place of the server's greeting.
	_ = conn.SetReadDeadline(time.Now().Add(time.Second)) // it only fails on a closed connection, as the read then does
	_, err = conn.Read(make([]byte, 1))
	return err != nil && !os.IsTimeout(err)
}

func (p ownerProcess) silenceError() error {
	return p.errorf("does not answer: if it is paused, as by Ctrl-Z or a debugger, resume it or end it")
}

// elsewhereError names no process, because the owner's id means another process here, or none.
func (p ownerProcess) elsewhereError() error {
	text := fmt.Sprintf("the embedded broker on %s cannot be reached at %s, so it seems to run in another container or on another machine: "+
		"run this command there, or give all programs a NATS server", p.dir, p.owner.URL)
	return &OwnerError{PID: p.owner.PID, text: text}
}

// refusals notices an owner that keeps its lock, but whose address leads nowhere. It listens on the loopback interface
// of another network, then. An owner that is paused still accepts connections, and one that ends frees the lock.
type refusals struct {
	token string
	since time.Time
}

// refusalsAfter outlasts the moment in which a process that was killed has lost its listener, but not yet its lock.
const refusalsAfter = 3 * time.Second

// add takes the error of a connection to an owner, and reports whether that owner has refused all for long.
func (r *refusals) add(owner lockOwner, err error) (hasLasted bool) {
	switch {
	case os.IsTimeout(err):
		*r = refusals{}
	case r.since.IsZero() || r.token != owner.Token:
		*r = refusals{owner.Token, time.Now()}
	default:
		return time.Since(r.since) >= refusalsAfter
	}
	return false
}

func (p ownerProcess) errorf(format string, args ...any) error {
	return &OwnerError{PID: p.owner.PID, text: p.String() + ", " + fmt.Sprintf(format, args...)}
}

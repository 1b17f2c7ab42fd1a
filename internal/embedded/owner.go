package embedded

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Several processes may use one folder, but only one, the owner, runs the server. When a request fails, the client's
// error does not show that the owner was killed, paused or has a full disk. This file finds that out from the lock file
// and the owner's listener, so that the error can name the process and the remedy.

// OwnerError says what is wrong with the process that runs the broker of a folder.
type OwnerError struct {
	PID int

	// Ended says that the owner has gone, so the next process that connects takes over. In all other cases a person
	// must act, and the error's text says how.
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

// Explain implements [optional.ServerProcess]. It returns what is wrong with the owner, given the symptom that the
// driver has seen, or nil if it finds nothing.
func (p ownerProcess) Explain(symptom optional.Symptom) error {
	currentOwner := readOwner(p.dir)
	hasStopped := symptom == optional.Disconnected || currentOwner.Token != p.owner.Token // each start has a new token
	if !hasStopped && symptom == optional.Unspecific {                                    // the failure itself gives no hint
		hasStopped = p.refusesConnections()
	}
	switch {
	case hasStopped && p.isSelf:
		return nil // the server has logged why
	case hasStopped:
		text := fmt.Sprintf("process %d has ended, or no longer runs the embedded broker on %s", p.owner.PID, p.dir)
		return &OwnerError{PID: p.owner.PID, Ended: true, text: text}
	case currentOwner.WriteFailure != "":
		return p.errorf("could not write to its disk (%s): make room there, and it recovers by itself", currentOwner.WriteFailure)
	case symptom == optional.OutOfStorage:
		return p.errorf("has used up three quarters of the disk space that was free at its start: make room there, and it recovers by itself")
	case symptom == optional.Silent && !p.isSelf:
		return p.silenceError()
	}
	return nil
}

// refusesConnections reports whether the owner's listener is gone. That shows a kill, which leaves the lock file as it
// was. A paused process does not count, because the system still accepts connections for it.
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
	// A killed process can lose its connections a moment before its listener. This connection is then accepted, but
	// closed before the server's greeting arrives.
	_ = conn.SetReadDeadline(time.Now().Add(time.Second)) // it only fails on a closed connection, as the read then does
	_, err = conn.Read(make([]byte, 1))
	return err != nil && !os.IsTimeout(err)
}

func (p ownerProcess) silenceError() error {
	return p.errorf("does not answer: if it is paused, as by Ctrl-Z or a debugger, resume it or end it")
}

// otherMachineError says that the owner runs in another container or on another machine. It gives no process id,
// because that id means another process here, or none.
func (p ownerProcess) otherMachineError() error {
	text := fmt.Sprintf("the embedded broker on %s cannot be reached at %s, so it seems to run in another container or on another machine: "+
		"run this command there, or give all programs a NATS server", p.dir, p.owner.URL)
	return &OwnerError{PID: p.owner.PID, text: text}
}

func (p ownerProcess) errorf(format string, args ...any) error {
	return &OwnerError{PID: p.owner.PID, text: p.String() + ", " + fmt.Sprintf(format, args...)}
}

// refusals detects an owner that keeps its lock, but refuses connections at its address. Such an owner shares the
// folder from another container or machine, and listens on the loopback interface there. A local owner would still
// accept connections while it is paused, and would free the lock when it ends.
type refusals struct {
	token string    // identifies the owner that refuses
	since time.Time // zero unless the last connection was refused
}

// minRefusalTime is how long refusals must last. For a moment, a process that was killed has lost its listener but not
// yet its lock.
const minRefusalTime = 3 * time.Second

// add records a failed connection to owner, and reports whether that owner has refused every one for minRefusalTime.
func (r *refusals) add(owner lockOwner, err error) (hasLasted bool) {
	switch {
	case os.IsTimeout(err): // that is no refusal
		*r = refusals{}
	case r.since.IsZero() || r.token != owner.Token:
		*r = refusals{token: owner.Token, since: time.Now()}
	default:
		return time.Since(r.since) >= minRefusalTime
	}
	return false
}

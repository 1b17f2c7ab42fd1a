package rabbitmq

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// readAhead is the size of the read buffer. The client itself asks for 4 KiB at a time.
	readAhead = 32 << 10

	// corkSize is how many bytes a corked socket gathers before it writes.
	corkSize = 32 << 10

	// lastLook is the end of each limit, in which the socket is tried anew. A deadline that has passed does not prove that
	// nothing moved. A process that was stopped meets its deadline before the heartbeats that came meanwhile. And the kernel
	// wakes a writer only when a third of its buffer is free, which can be more than a megabyte.
	lastLook = 100 * time.Millisecond
)

// socket bounds every read and every write of a connection. The client's own deadlines are not enough: it sets none for
// writes, and its read deadline is moved by a goroutine that stands still while a write hangs. Deadlines that it asks for
// are therefore not passed on.
type socket struct {
	net.Conn
	limit atomic.Int64 // per operation, in nanoseconds, without the last look; 0 is none
	ahead *bufio.Reader
	came  atomic.Int64 // how many bytes the network has brought

	clock   sync.Mutex // held while a write's deadline is set
	patient bool

	// mu is held for as long as a write takes. Close does not need it, so that
	// a write that hangs can be ended.
	mu     sync.Mutex
	corks  int
	out    []byte
	broken error // what was gathered could not be written whole
}

func newSocket(raw net.Conn) *socket {
	s := &socket{Conn: raw}
	s.ahead = bufio.NewReaderSize(wire{s}, readAhead)
	return s
}

// bound sets the timeout of each operation, including the read in progress.
func (s *socket) bound(limit time.Duration) {
	limit -= lastLook
	s.limit.Store(int64(limit))
	_ = s.Conn.SetReadDeadline(time.Now().Add(limit)) // it fails only on a closed socket
}

// wait lifts or restores the write timeout, including that of the write in progress. A broker reads nothing from a
// blocked connection until its alarm is over, so a body larger than the buffers hangs that long. Dropping the connection
// would charge a crash to every unsettled message, and the next connection would hang, too. Reads keep their timeout:
// heartbeats show that the broker is alive.
func (s *socket) wait(on bool) {
	s.clock.Lock()
	defer s.clock.Unlock()
	s.patient = on
	_ = s.setWriteDeadline(s.patience()) // it fails only on a closed socket
}

func (s *socket) patience() time.Duration { return time.Duration(s.limit.Load()) }

// setWriteDeadline is for a write that starts, or goes on, now. It is called
// with clock held.
func (s *socket) setWriteDeadline(limit time.Duration) error {
	if limit == 0 || s.patient {
		return s.Conn.SetWriteDeadline(time.Time{})
	}
	return s.Conn.SetWriteDeadline(time.Now().Add(limit))
}

// Read is called from one goroutine.
func (s *socket) Read(p []byte) (int, error) { return s.ahead.Read(p) }

// wire reads from the network, past what was read ahead.
type wire struct{ *socket }

func (s wire) Read(p []byte) (int, error) {
	n, err := s.readWithin(p, s.patience())
	if timedOut(err) {
		n, err = s.readWithin(p, lastLook)
	}
	if timedOut(err) {
		err = fmt.Errorf("nothing arrived for %v, not even a heartbeat: %w", s.patience()+lastLook, os.ErrDeadlineExceeded)
	}
	return n, err
}

func timedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

func (s wire) readWithin(p []byte, limit time.Duration) (int, error) {
	if limit > 0 {
		if err := s.Conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
			return 0, err
		}
	}
	n, err := s.Conn.Read(p)
	s.came.Add(int64(n))
	return n, err
}

// Write writes, or gathers while the socket is corked.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.out)+len(p) > corkSize {
		s.flush()
	}
	switch {
	case s.broken != nil:
		return 0, s.broken
	case s.corks == 0 || len(p) > corkSize:
		return s.write(p)
	}
	s.out = append(s.out, p...)
	return len(p), nil
}

// cork gathers what anyone writes until uncork, so that many small frames
// need one system call. Between the two nobody may wait for an answer.
func (s *socket) cork() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corks++
}

// uncork flushes the buffer even if others have corked the socket, because the caller is about to wait for answers. After
// an error the connection is unusable.
func (s *socket) uncork() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corks--
	s.flush()
	return s.broken
}

func (s *socket) flush() {
	if len(s.out) == 0 || s.broken != nil {
		return
	}
	_, s.broken = s.write(s.out)
	s.out = s.out[:0]
}

// write goes on for as long as each last look finds room.
func (s *socket) write(p []byte) (int, error) {
	for done := 0; ; {
		n, err := s.writeWithin(p[done:], s.patience())
		if done += n; !timedOut(err) {
			return done, err
		}
		n, err = s.writeWithin(p[done:], lastLook)
		if done += n; n == 0 || !timedOut(err) {
			return done, err
		}
	}
}

func (s *socket) writeWithin(p []byte, limit time.Duration) (int, error) {
	s.clock.Lock()
	err := s.setWriteDeadline(limit)
	s.clock.Unlock()
	if err != nil {
		return 0, err
	}
	return s.Conn.Write(p)
}

func (*socket) SetDeadline(time.Time) error      { return nil }
func (*socket) SetReadDeadline(time.Time) error  { return nil }
func (*socket) SetWriteDeadline(time.Time) error { return nil }

// plain hides from the client that its stream has deadlines. It would wake a
// goroutine for each frame to move one.
type plain struct {
	io.Reader
	io.WriteCloser
}

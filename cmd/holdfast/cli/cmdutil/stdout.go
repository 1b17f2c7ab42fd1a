package cmdutil

import (
	"io"
	"sync"
)

// stdoutWriter wraps stdout when that is not a terminal. It solves two problems.
//
// Commands do not check each line that they print, so it remembers a failed write, as on a full disk.
//
// A pager may not read for minutes, and a command that is stopped while it scans a queue has only seconds to requeue
// its unacknowledged messages. So a goroutine does the writing. Write normally waits for that goroutine, but after a
// stop signal it only appends to a buffer.
type stdoutWriter struct {
	w    io.Writer
	stop <-chan struct{} // closed at a stop signal

	mu       sync.Mutex
	pending  []byte        // not yet handed to w
	flushed  chan struct{} // closed when nothing is pending any more; nil while nothing is being written
	writeErr error         // the first one
}

func (s *stdoutWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	s.pending = append(s.pending, p...)
	if s.flushed == nil {
		s.flushed = make(chan struct{})
		go s.drain()
	}
	s.mu.Unlock()
	if err := s.wait(s.stop); err != nil {
		return 0, err
	}
	return len(p), nil
}

// flush waits until the reader has taken everything, even after a stop signal. It returns the first error of a write.
func (s *stdoutWriter) flush() error { return s.wait(nil) }

// wait blocks until all pending bytes are written or stop is closed. It returns the first error of a write.
func (s *stdoutWriter) wait(stop <-chan struct{}) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if flushed := s.flushed; flushed != nil {
		s.mu.Unlock()
		select {
		case <-flushed:
		case <-stop:
		}
		s.mu.Lock()
	}
	return s.writeErr
}

// drain writes the pending bytes until there are none. It releases the lock during each write.
func (s *stdoutWriter) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.pending) > 0 {
		p := s.pending
		s.pending = nil
		s.mu.Unlock()
		_, err := s.w.Write(p)
		s.mu.Lock()
		if s.writeErr == nil {
			s.writeErr = err
		}
	}
	close(s.flushed)
	s.flushed = nil
}

package cmdutil

import (
	"io"
	"sync"
)

// stdoutWriter wraps stdout when that is not a terminal. It remembers a failed write, as on a full
// disk, because commands do not check each line. After a stop signal, a write no longer waits for the
// reader: a pager may not read for minutes, and a stopped scan has only seconds to requeue its
// unacknowledged messages.
type stdoutWriter struct {
	w    io.Writer
	stop <-chan struct{}

	mu       sync.Mutex
	pending  []byte
	flushed  chan struct{} // closed when nothing is pending any more; nil while nothing is being written
	writeErr error         // the first one
}

func (o *stdoutWriter) Write(p []byte) (int, error) {
	o.mu.Lock()
	o.pending = append(o.pending, p...)
	if o.flushed == nil {
		o.flushed = make(chan struct{})
		go o.drain()
	}
	o.mu.Unlock()
	if err := o.wait(o.stop); err != nil {
		return 0, err
	}
	return len(p), nil
}

// flush waits until the reader has taken everything, and returns the first error of a write.
func (o *stdoutWriter) flush() error { return o.wait(nil) }

func (o *stdoutWriter) wait(stop <-chan struct{}) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if written := o.flushed; written != nil {
		o.mu.Unlock()
		select {
		case <-written:
		case <-stop:
		}
		o.mu.Lock()
	}
	return o.writeErr
}

func (o *stdoutWriter) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.pending) > 0 {
		p := o.pending
		o.pending = nil
		o.mu.Unlock()
		_, err := o.w.Write(p)
		o.mu.Lock()
		if o.writeErr == nil {
			o.writeErr = err
		}
	}
	close(o.flushed)
	o.flushed = nil
}

package sidecar

import (
	"io"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// rawPipe reads and writes a non-blocking pipe with [syscall.RawSyscall], to save CPU time. An ordinary system call
// notifies Go's scheduler, and the first one after an idle moment wakes the runtime's monitor thread. The sidecar would
// pay that for each line, because it is idle while its worker works.
type rawPipe struct{ conn syscall.RawConn }

// fastPipe wraps our end of an [os.Pipe]. Closing f still ends a read or a write.
func fastPipe(f *os.File) io.ReadWriter {
	conn, err := f.SyscallConn()
	// A raw system call must not block. A file that supports no deadlines may be in blocking mode.
	if err != nil || f.SetDeadline(time.Time{}) != nil {
		return f
	}
	return rawPipe{conn}
}

func (p rawPipe) Read(b []byte) (int, error) {
	n, err := transfer(p.conn.Read, syscall.SYS_READ, b)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (p rawPipe) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = transfer(p.conn.Write, syscall.SYS_WRITE, b[written:])
		written += n
	}
	return written, err
}

// transfer makes one read or write, as soon as the pipe is ready for it. whenReady is the Read or Write method of a
// [syscall.RawConn], and trap is the number of the matching system call.
func transfer(whenReady func(func(fd uintptr) bool) error, trap uintptr, b []byte) (int, error) {
	var n uintptr
	var errno syscall.Errno
	err := whenReady(func(fd uintptr) bool {
		for {
			n, _, errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
			if errno != syscall.EINTR {
				return errno != syscall.EAGAIN // false makes whenReady wait for the pipe, and call again
			}
		}
	})
	switch {
	case err != nil:
		return 0, err
	case errno != 0:
		return 0, errno
	}
	return int(n), nil
}

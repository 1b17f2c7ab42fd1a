//go:build !linux

package sidecar

import (
	"io"
	"os"
)

// fastPipe has a faster way to use a pipe only on Linux.
func fastPipe(f *os.File) io.ReadWriter { return f }

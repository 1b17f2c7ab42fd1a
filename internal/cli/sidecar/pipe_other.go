//go:build !linux

package sidecar

import (
	"io"
	"os"
)

func fastPipe(f *os.File) io.ReadWriter { return f }

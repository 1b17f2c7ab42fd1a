//go:build !darwin && !freebsd && !linux

package embedded

// freeSpace does not know it here. On Windows, the server's limit does not depend on it either.
func freeSpace(string) (bytes int64, isKnown bool) { return 0, false }

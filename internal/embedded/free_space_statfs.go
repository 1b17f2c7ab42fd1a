//go:build darwin || freebsd || linux

package embedded

import "syscall"

// freeSpace returns the bytes that this user can still write to the disk of dir.
func freeSpace(dir string) (bytes int64, isKnown bool) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return 0, false
	}
	return int64(disk.Bavail) * int64(disk.Bsize), true // the types differ between systems
}

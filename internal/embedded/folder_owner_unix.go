//go:build unix

package embedded

import (
	"os"
	"syscall"
)

// otherOwner returns the id of the user who owns dir. It returns 0 for root, for this user, and if it cannot tell.
func otherOwner(dir string) int {
	var info syscall.Stat_t
	if syscall.Stat(dir, &info) != nil || int(info.Uid) == os.Geteuid() {
		return 0
	}
	return int(info.Uid)
}

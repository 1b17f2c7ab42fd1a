package embedded

import (
	"fmt"
	"os"
	"time"
)

// lateWriteTime is ample for the server's last writes. Its Shutdown does not wait for all of them.
const lateWriteTime = time.Minute

// handlePath returns a path that follows the open folder when that is moved or removed. The server writes by path, also
// while it stops, and with the folder's name it would overwrite the files of the next broker there.
func handlePath(folder *os.File) string {
	path := fmt.Sprintf("/proc/self/fd/%d", folder.Fd())
	if _, err := os.Stat(path + "/" + lockName); err != nil { // /proc need not be mounted
		return folder.Name()
	}
	return path
}

// closeFolder keeps the number in handlePath from standing for another folder too soon.
func closeFolder(folder *os.File) {
	time.AfterFunc(lateWriteTime, func() { _ = folder.Close() }) // nothing is written through it
}

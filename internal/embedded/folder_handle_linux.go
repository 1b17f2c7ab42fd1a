package embedded

import (
	"fmt"
	"os"
	"time"
)

// lateWriteTime is ample for the server's last writes. Its Shutdown does not wait for all of them.
const lateWriteTime = time.Minute

// handlePath returns a path that follows the open folder when that is moved or removed. The server writes its files by
// path, also while it stops. If it used the folder's name, it could overwrite the files of a new broker that has taken
// that name.
func handlePath(folder *os.File) string {
	path := fmt.Sprintf("/proc/self/fd/%d", folder.Fd())
	if _, err := os.Stat(path + "/" + lockName); err != nil { // /proc need not be mounted
		return folder.Name()
	}
	return path
}

// closeFolder closes the folder after lateWriteTime. The system reuses the number of a closed descriptor, so a late
// write to the path from handlePath could otherwise land in another folder.
func closeFolder(folder *os.File) {
	time.AfterFunc(lateWriteTime, func() { _ = folder.Close() }) // it was opened only for reading
}

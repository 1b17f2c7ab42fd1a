//go:build !linux

package embedded

import "os"

// handlePath returns the folder's name, because only Linux has a path for an open folder.
func handlePath(folder *os.File) string { return folder.Name() }

func closeFolder(folder *os.File) { _ = folder.Close() } // it was opened only for reading

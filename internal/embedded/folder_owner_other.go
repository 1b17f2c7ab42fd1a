//go:build !unix

package embedded

// otherOwner returns 0, because this system has no Unix user ids.
func otherOwner(string) int { return 0 }

//go:build !unix

package embedded

// otherOwner cannot tell here.
func otherOwner(string) int { return 0 }

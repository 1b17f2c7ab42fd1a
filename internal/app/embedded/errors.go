package embedded

import (
	"errors"
	"fmt"
	"os"
)

// ErrInUse means that another server has the folder; the error is an
// [InUseError].
var ErrInUse = errors.New("embedded: the folder is in use")

// InUseError says who has a folder.
type InUseError struct {
	Dir string

	// PID is the process that has it; 0 where it has not said so yet.
	PID int

	// URL is where that process listens; empty where it does not.
	URL string

	owner lockOwner
}

// Login is URL with the token that a client needs; empty where the process does
// not listen. It is a secret.
func (e *InUseError) Login() string { return urlWithToken(e.URL, e.owner.Token) }

// Is reports whether target is [ErrInUse].
func (e *InUseError) Is(target error) bool { return target == ErrInUse }

// Error names the process and what to do.
func (e *InUseError) Error() string {
	who := "another process"
	switch {
	case e.PID == os.Getpid():
		who = "this process"
	case e.PID != 0:
		who = fmt.Sprintf("process %d", e.PID)
	}
	if e.URL != "" {
		return fmt.Sprintf("embedded: %s is in use by %s, which listens on %s: other commands reach it by embedded:%s", e.Dir, who, e.URL, e.Dir)
	}
	return fmt.Sprintf("embedded: %s is in use by %s, which does not listen: end it, or start it with a listener", e.Dir, who)
}

package batching

import "errors"

// ErrRunAgain is the result of a message that has not failed, but whose work was not committed.
var ErrRunAgain = errors.New("not committed because of another message of its batch, so it runs again")

// SharedError is the failure of a message that did not run alone. Another message may be the cause.
type SharedError struct {
	Err error

	// SingledOut is true if the handler is known not to have failed the whole batch.
	SingledOut bool
}

// Error returns the text of Err.
func (e *SharedError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *SharedError) Unwrap() error { return e.Err }

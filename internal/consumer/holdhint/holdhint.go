// Package holdhint lets our own classifiers and the sidecar tell the consumer what they know about the cause of a hold.
package holdhint

import "errors"

// Hint is the likely cause of a hold.
type Hint uint8

// The hints.
const (
	None       Hint = iota
	Outage          // a dependency of all messages is down, perhaps for seconds only
	OneMessage      // a single message of a batch can have caused it
)

type hintError struct {
	error
	hint Hint
}

func (e *hintError) Unwrap() error { return e.error }

// With adds a hint to err.
func With(err error, hint Hint) error { return &hintError{err, hint} }

// Of returns the hint in err's chain.
func Of(err error) Hint {
	if e, ok := errors.AsType[*hintError](err); ok {
		return e.hint
	}
	return None
}

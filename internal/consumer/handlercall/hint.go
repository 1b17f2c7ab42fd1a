package handlercall

import "errors"

// Hint is the likely cause of a failure.
type Hint uint8

// The hints.
const (
	NoHint      Hint = iota
	Outage           // a dependency of all messages is down, perhaps for seconds only
	OneMessage       // a single message of a batch can have caused it
	Throttled        // the service works, and wants fewer calls
	Unavailable      // the service refuses the call, and may be broken
	Timeout          // the service gave no answer in time, which may be no fault of the message
	CutOff           // something ended early: a connection, or the body of the message
	WrongRoute       // every message gets this answer if the sidecar calls the wrong URL
	Hung             // a Timeout whose call still runs, and keeps the connections that it has taken
)

// IsTimeout reports whether the service gave no answer in time, whether or not its call has ended.
func (h Hint) IsTimeout() bool { return h == Timeout || h == Hung }

type hintError struct {
	error
	hint Hint
}

func (e *hintError) Unwrap() error { return e.error }

// WithHint adds a hint to err.
func WithHint(err error, hint Hint) error { return &hintError{err, hint} }

// HintOf returns the hint in err's chain.
func HintOf(err error) Hint {
	if e, ok := errors.AsType[*hintError](err); ok {
		return e.hint
	}
	return NoHint
}

package batching

import (
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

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

// RolledBack is the error of a transaction that these failures, at least one, have rolled back. No message of its batch
// is done. Those that are listed get their verdicts, and the others run again at no cost.
//
// It has no Unwrap, so that the verdict of one message is never taken for that of all.
type RolledBack []Failure

// Failure is a message with its error.
type Failure struct {
	Message *broker.Message
	Err     error
}

// Error names the first failure.
func (e RolledBack) Error() string {
	return fmt.Sprintf("the batch is rolled back, because a message has failed: %v", e[0].Err)
}

package triage

import (
	"errors"
	"fmt"
	"strings"
)

// The operations return these errors, and wrap those of the broker.
var (
	// ErrNotFound: no waiting message has that id. Nothing was done.
	ErrNotFound = errors.New("triage: no such message")

	// ErrNoReplyAddress: the message has no reply address. Nothing was done.
	ErrNoReplyAddress = errors.New("triage: the message has no reply address")

	// ErrCallerGone: the reply address no longer exists. The message stays.
	ErrCallerGone = errors.New("triage: the caller is gone: no queue took the answer, and the message stays where it is")

	// ErrChanged: somebody else took the message after it was found. Nothing was done.
	ErrChanged = errors.New("triage: the message is not there any more: somebody else took it")

	// ErrNotDurable: messages are removed only when their lines are on disk, and the
	// destination of the export cannot guarantee that. Nothing was done.
	ErrNotDurable = errors.New("triage: an export that removes needs a file")
)

// AmbiguousError means that an id fits several messages. Nothing was done.
type AmbiguousError struct {
	ID   string
	Fits []string // the names of the messages that it fits
}

// Error names some of the messages.
func (e *AmbiguousError) Error() string {
	some := e.Fits[:min(len(e.Fits), 5)]
	return fmt.Sprintf("triage: %q fits %d messages (%s): give more of the id, or its position as #1, #2, …",
		e.ID, len(e.Fits), strings.Join(some, ", "))
}

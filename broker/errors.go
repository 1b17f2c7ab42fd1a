package broker

import (
	"errors"
	"fmt"
	"slices"
)

// The classes of errors. Drivers wrap them with a text that says what to do. Callers
// check them with [errors.Is] or [Permanent].
var (
	// ErrUnreachable: the broker does not answer. Trying again later may help.
	ErrUnreachable = errors.New("broker: unreachable")

	// ErrCredentials: the broker answers, but refuses the credentials.
	ErrCredentials = errors.New("broker: credentials refused")

	// ErrPermission: the broker accepts the credentials, but not the request.
	ErrPermission = errors.New("broker: permission refused")

	// ErrMismatch: something with this name exists, but with other arguments.
	ErrMismatch = errors.New("broker: exists with other arguments")

	// ErrMissing: the queue does not exist.
	ErrMissing = errors.New("broker: no such queue")

	// ErrConfig: the request can never work.
	ErrConfig = errors.New("broker: configuration")

	// ErrUnsupported: this broker, or this source, cannot do that. Nothing was
	// done.
	ErrUnsupported = errors.New("broker: not supported")

	// ErrUnrouted: the broker accepted the message, but no queue took it. The
	// original stays.
	ErrUnrouted = errors.New("broker: no queue took the message")

	// ErrRefused: the broker refused the message. The original stays.
	ErrRefused = errors.New("broker: the message was refused")

	// ErrPartly is an [ErrRefused] for a message that can go to several queues: one of
	// them has refused it, and the others may have it.
	ErrPartly = fmt.Errorf("%w, but other queues may have it", ErrRefused)

	// ErrUnknown: nobody knows whether the broker has the message. The original
	// stays, so there may be a duplicate, but no loss.
	ErrUnknown = errors.New("broker: the outcome is unknown")

	// ErrSettled: the delivery is already settled.
	ErrSettled = errors.New("broker: already settled")

	// ErrPaused: the session is paused, and everything that was sent is received.
	ErrPaused = errors.New("broker: paused")

	// ErrClosed: closed by the caller.
	ErrClosed = errors.New("broker: closed")

	// ErrOverdue: the broker took a delivery back, because it was not settled within
	// the time that the broker allows. Its handler may still run.
	ErrOverdue = errors.New("broker: a delivery was not settled in time")

	// ErrDetached: the connection works, but nothing is consumed. The queue was
	// deleted or moved, or the broker dropped the consumer.
	ErrDetached = errors.New("broker: not attached to the queue")
)

// permanentClasses are the classes that do not go away by waiting, and transientClasses the
// others.
var (
	permanentClasses = []error{ErrCredentials, ErrPermission, ErrMismatch, ErrMissing, ErrConfig, ErrUnsupported}
	transientClasses = []error{ErrUnreachable, ErrUnrouted, ErrRefused, ErrUnknown, ErrSettled, ErrPaused, ErrClosed, ErrOverdue, ErrDetached}
)

// Permanent reports whether waiting cannot help, because a person has to change
// something first.
func Permanent(err error) bool { return isAny(err, permanentClasses) }

// HasClass reports whether err is of one of the classes above.
func HasClass(err error) bool { return isAny(err, permanentClasses) || isAny(err, transientClasses) }

func isAny(err error, classes []error) bool {
	return slices.ContainsFunc(classes, func(class error) bool { return errors.Is(err, class) })
}

// ConcernsOneMessage reports whether err concerns only one message or its destination, so that
// others may still arrive.
func ConcernsOneMessage(err error) bool {
	return errors.Is(err, ErrUnrouted) || errors.Is(err, ErrRefused) || errors.Is(err, ErrMissing) || errors.Is(err, ErrConfig)
}

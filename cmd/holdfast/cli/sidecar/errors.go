package sidecar

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

var (
	// errTimeout has a hint, by which the consumer recognizes a timeout that the sidecar has enforced itself.
	errTimeout = handlercall.WithHint(errors.New("it took longer than --timeout allows"), handlercall.Timeout)

	// errLoweredTimeout replaces errTimeout if the broker's own timeout has left less time than --timeout.
	errLoweredTimeout = fmt.Errorf("%w (%w)", errTimeout, handlercall.ErrTimeoutLowered)
	errLargeReply     = fmt.Errorf("the reply is larger than %d bytes", maxReply)
)

// cancelReason says why the context of a call has ended. It returns [context.Canceled] if the sidecar is stopping, and
// otherwise an error that wraps errTimeout.
func cancelReason(ctx context.Context) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, context.Canceled):
		return cause
	case errors.Is(cause, handlercall.ErrTimeoutLowered):
		return errLoweredTimeout
	default:
		return errTimeout
	}
}

// typedError gives an error a type name such as "HTTP 500". A failed message records the type of its error, and the Go
// type would say nothing about a failure in another process.
type typedError struct {
	error
	kind string
}

// HoldfastType returns the name that the consumer records.
func (e typedError) HoldfastType() string { return e.kind }

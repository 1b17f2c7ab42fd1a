package cmdutil

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// The exit codes.
const (
	ExitOK          = 0
	ExitIncomplete  = 1 // findings, or less was done than was asked
	ExitUsage       = 2 // what was asked can never work
	ExitUnreachable = 3 // the broker or the database does not answer, or refuses the login or the request

	// What became of replayed messages, with --wait.
	ExitFailedAgain     = 4 // some failed again, all of them for the same reason as before
	ExitFailedOtherwise = 5 // some failed for another reason
	ExitNoNews          = 6 // none is known to have failed, but the outcome of some is unknown

	ExitClosedPipe = 141 // nobody reads stdout any more; a shell reports the same for SIGPIPE
)

// usageError is a mistake in the command line or the configuration.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// AsUsage marks err as a mistake in the command line or the configuration.
func AsUsage(err error) error { return &usageError{err} }

// Usagef formats an error in the command line or the configuration.
func Usagef(format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...)}
}

// incompleteError means that a command did less than was asked. Its result is already printed.
type incompleteError struct{ text string }

func (e *incompleteError) Error() string { return e.text }

// Incomplete returns the error of a command that did less than was asked. An empty text prints nothing.
func Incomplete(text string) error { return &incompleteError{text} }

// commandError marks an error that a command's RunE returned. An error without it comes from cobra's parser or from a
// check before the command, and counts as a usage error.
type commandError struct{ err error }

func (e *commandError) Error() string { return e.err.Error() }
func (e *commandError) Unwrap() error { return e.err }

// ExitCode returns the exit code for the result of a command line.
func ExitCode(err error) int {
	var usage *usageError
	var fromCommand *commandError
	var explicit *exitCodeError
	refused, isRefused := errors.AsType[*moves.RefusedError](err) // a safety check has refused to move messages
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &explicit):
		return explicit.code
	case isRefused && refused.Code == queues.FailingAgain: // a replay has stopped, because its messages fail again
		return ExitIncomplete
	case isRefused, errors.As(err, &usage), !errors.As(err, &fromCommand):
		return ExitUsage
	case IsAny(err, broker.ErrUnreachable, broker.ErrCredentials, broker.ErrPermission, store.ErrUnreachable, store.ErrRefused):
		return ExitUnreachable
	case IsAny(err, broker.ErrMissing, broker.ErrConfig, broker.ErrMismatch, broker.ErrUnsupported, store.ErrConfig, store.ErrSchema, failures.ErrInvalid, failures.ErrNoStore):
		return ExitUsage
	default:
		return ExitIncomplete
	}
}

// CommandExitCode returns the exit code that err would cause if a command returned it.
func CommandExitCode(err error) int { return ExitCode(&commandError{err}) }

// IsAny reports whether err matches one of classes.
func IsAny(err error, classes ...error) bool {
	for _, class := range classes {
		if errors.Is(err, class) {
			return true
		}
	}
	return false
}

// exitCodeError is an error that chooses its own exit code.
type exitCodeError struct {
	text string
	code int
}

func (e *exitCodeError) Error() string { return e.text }

// WithExitCode returns an error that ends the command with this exit code. An empty text prints nothing.
func WithExitCode(text string, code int) error { return &exitCodeError{text, code} }

// ReplayResultError returns the error of a replay that has waited for the outcomes of its messages. outcomes counts the
// messages by outcome, and replayErr is the error of the replay itself, or nil. If messages failed again, they decide
// the exit code.
func ReplayResultError(outcomes map[triage.End]int, replayErr error) error {
	switch unresolved := outcomes[triage.EndUnknown] + outcomes[triage.EndWaiting]; {
	case outcomes[triage.EndOther] > 0:
		return errors.Join(replayErr, WithExitCode(fmt.Sprintf("%s failed for another reason than before", textfmt.Count(outcomes[triage.EndOther], "message")), ExitFailedOtherwise))
	case outcomes[triage.EndSame] > 0:
		return errors.Join(replayErr, WithExitCode(fmt.Sprintf("%s failed again for the same reason", textfmt.Count(outcomes[triage.EndSame], "message")), ExitFailedAgain))
	case replayErr != nil:
		return replayErr
	case unresolved > 0:
		return WithExitCode(fmt.Sprintf("no final result yet for %s: they are waiting or running, or their consumer cannot report",
			textfmt.Count(unresolved, "message")), ExitNoNews)
	}
	return nil
}

// MarkCommandErrors makes cmd and its subcommands mark the errors that they return. [ExitCode] takes an unmarked error
// for a mistake in the command line.
func MarkCommandErrors(cmd *cobra.Command) {
	cmd.RunE = wrapCommandErrors(cmd.RunE)
	for _, sub := range cmd.Commands() {
		MarkCommandErrors(sub)
	}
}

// wrapCommandErrors wraps each error of run in a commandError.
func wrapCommandErrors(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil {
			return &commandError{err}
		}
		return nil
	}
}

package cmdutil

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// When a broker does not answer a request, the usual advice warns that a second run may duplicate messages. That is
// wrong for a command that sends none. So Execute wraps the errors of such commands in a readOnlyError, which
// ErrorAdvice looks for.

// readOnlyCommands read from a broker, and send no message to it.
var readOnlyCommands = []string{"parked", "peek", "show", "try", "queue", "queue show", "messages", "doctor"}

// readOnlyError marks the error of a command that only reads.
type readOnlyError struct{ error }

func (e *readOnlyError) Unwrap() error { return e.error }

func isFromReadOnlyCommand(err error) bool { return errors.As(err, new(*readOnlyError)) }

// markIfReading wraps err in a readOnlyError if cmd only reads. cmd may be nil.
func markIfReading(cmd *cobra.Command, err error) error {
	if cmd == nil {
		return err
	}
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	isPlainExport := path == "export" && !isFlagOn(cmd, "remove")
	if slices.Contains(readOnlyCommands, path) || isFlagOn(cmd, "dry-run") || isPlainExport {
		return &readOnlyError{err}
	}
	return err
}

func isFlagOn(cmd *cobra.Command, name string) bool {
	flag := cmd.Flag(name)
	return flag != nil && flag.Value.String() == "true"
}

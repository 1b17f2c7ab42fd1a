package cmdutil

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// When a broker does not answer a request, the usual advice warns that a second run may duplicate messages. That is
// wrong for a command that only reads. So Execute wraps the errors of readOnlyCommands, of a dry run and of an export
// without --remove in a readOnlyError, which ErrorAdvice looks for. Commands that remove messages, such as discard and
// export --remove, are not marked, although they send none.

// readOnlyCommands only read from a broker, whatever their flags.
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
	_, subcommand, _ := strings.Cut(cmd.CommandPath(), " ") // without the program's name
	isPlainExport := subcommand == "export" && !isFlagOn(cmd, "remove")
	if slices.Contains(readOnlyCommands, subcommand) || isFlagOn(cmd, "dry-run") || isPlainExport {
		return &readOnlyError{err}
	}
	return err
}

func isFlagOn(cmd *cobra.Command, name string) bool {
	flag := cmd.Flag(name)
	return flag != nil && flag.Value.String() == "true"
}

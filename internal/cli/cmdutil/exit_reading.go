package cmdutil

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// readingCommands ask a broker, and send no message to it.
var readingCommands = []string{"parked", "peek", "show", "try", "queue", "queue show", "messages", "doctor"}

// readingError has ended a command that made no copy, so no advice may speak of copies.
type readingError struct{ error }

func (e *readingError) Unwrap() error { return e.error }

func isOfReading(err error) bool { return errors.As(err, new(*readingError)) }

func markIfReading(cmd *cobra.Command, err error) error {
	if cmd == nil {
		return err
	}
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	if slices.Contains(readingCommands, path) || isOn(cmd, "dry-run") || path == "export" && !isOn(cmd, "remove") {
		return &readingError{err}
	}
	return err
}

func isOn(cmd *cobra.Command, name string) bool {
	flag := cmd.Flag(name)
	return flag != nil && flag.Value.String() == "true"
}

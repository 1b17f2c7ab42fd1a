package storebackend

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// ErrPayloadNeedsOperator means that a console has withheld a message's content.
var ErrPayloadNeedsOperator = cmdutil.WithExitCode("you need the role operator for this message's queue to read its headers and its body", cmdutil.ExitUnreachable)

// NeedsDatabase returns the error for work that a console does not offer. instead is a sentence that says what the user
// can do through the console, and may be empty.
func NeedsDatabase(work, instead string) error {
	const direct = "set HOLDFAST_STORE to the database that serve uses"
	if instead == "" {
		return cmdutil.Usagef("%s does not work through a console: %s", work, direct)
	}
	return cmdutil.Usagef("%s does not work through a console. %s\nor %s", work, instead, direct)
}

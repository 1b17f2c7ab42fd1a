package testenv

// The exit codes of the holdfast command, as docs/reference/commands.md promises them. They repeat the command's own
// constants, so that the tests notice if one of those changes.
const (
	ExitOK              = 0
	ExitIncomplete      = 1 // there are findings, or not everything was done
	ExitUsage           = 2 // the command cannot work as given
	ExitUnreachable     = 3 // a server does not answer, or refuses the login or a permission
	ExitFailedAgain     = 4 // replayed messages failed again, all for the same reason as before
	ExitFailedOtherwise = 5 // replayed messages failed again, at least one for another reason
)

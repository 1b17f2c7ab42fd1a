package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// These checks refuse a command line that the flag parser accepts, but that would do something other than the user
// meant. Most of them guard against a shell variable that a script has not set. prepareRun calls them.

// scopeFlags are the flags that limit what a command changes, or say where it acts. Their
// zero value means "no limit" or "the default".
var scopeFlags = []string{
	"group", "reason", "error", "replay-id", "class", "type", "consumer", "queue", "from", "to-queue", "archive", "file", "broker", "store", "namespace",
}

// rejectEmptyValues refuses an empty value for one of the scopeFlags. Such a value usually comes from a shell variable
// that is not set, and discard --group "$GROUP" would then remove the messages of every queue.
func rejectEmptyValues(cmd *cobra.Command) error {
	names := scopeFlags
	// A command with --set-header edits a message, and its --body names a file. With an empty name, it would send the
	// old body.
	if cmd.Flags().Lookup("set-header") != nil {
		names = slices.Concat(names, []string{"body"})
	}
	for _, name := range names {
		f := cmd.Flags().Lookup(name)
		if f == nil || !f.Changed {
			continue
		}
		empty := f.Value.String() == ""
		if list, ok := f.Value.(interface{ GetSlice() []string }); ok { // an empty list prints as []
			empty = len(list.GetSlice()) == 0
		}
		if empty {
			return fmt.Errorf("--%s is empty: give it a value, or leave it out", name)
		}
	}
	return nil
}

// rejectZeroLimits refuses an explicit zero for a limit whose zero value means "no limit". A script that has computed
// discard --limit 0 means no message, but would remove them all.
func rejectZeroLimits(cmd *cobra.Command) error {
	for _, name := range []string{"limit", "since"} {
		f := cmd.Flags().Lookup(name)
		if f == nil || !f.Changed {
			continue
		}
		zeroMeansNoLimit := f.DefValue == "0" || f.DefValue == "0s"
		if zeroMeansNoLimit && f.Value.String() == f.DefValue {
			return fmt.Errorf("--%s is 0, which selects nothing: to have no such limit, leave it out", name)
		}
	}
	return nil
}

// rejectFlagAsValue refuses a flag in the position of another flag's value. If KEYS is not set, replay --refuse-keys
// $KEYS --dry-run would take --dry-run for the keys, and really replay.
func rejectFlagAsValue(cmd *cobra.Command, args []string) error {
	for i := 0; i+1 < len(args) && args[i] != "--"; i++ {
		if !takesNextWord(cmd, args[i]) {
			continue
		}
		name := strings.TrimPrefix(args[i], "--")
		i++ // args[i] is now the flag's value
		if slices.Contains([]string{"queue", "from", "to-queue"}, name) {
			continue // a queue may be named like a flag, and a wrong name is harmless: it is not found
		}
		next, _, _ := strings.Cut(args[i], "=")
		nextName, hasTwoDashes := strings.CutPrefix(next, "--")
		isLongFlag := hasTwoDashes && cmd.Flags().Lookup(nextName) != nil
		isShortFlag := next == "-y" || next == "-o"
		if isLongFlag || isShortFlag {
			return fmt.Errorf("--%s has no value: if you mean %s as its value, join the two with =", name, next)
		}
	}
	return nil
}

// takesNextWord reports whether arg is --NAME for a flag of cmd that takes the following argument as its value. A flag
// with a NoOptDefVal, such as a boolean, does not.
func takesNextWord(cmd *cobra.Command, arg string) bool {
	name, isFlag := strings.CutPrefix(arg, "--")
	f := cmd.Flags().Lookup(name)
	return isFlag && f != nil && f.NoOptDefVal == ""
}

// shortOutputFlag matches the valid spellings of -o: alone, with =, or joined to a format.
var shortOutputFlag = regexp.MustCompile(`^-o(|=.*|text|json|csv)$`)

// rejectMisreadWords refuses two kinds of argument that the flag parser misreads without an error. It drops a word such
// as -test.orders as a flag of go test, and it reads a word such as -orders as -o rders.
func rejectMisreadWords(cmd *cobra.Command, args []string) error {
	if cmd.DisableFlagParsing {
		return nil
	}
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if takesNextWord(cmd, args[i]) {
			i++ // a flag's value may be any word
			continue
		}
		isMisreadAsOutput := strings.HasPrefix(args[i], "-o") && !shortOutputFlag.MatchString(args[i])
		if isMisreadAsOutput || strings.HasPrefix(args[i], "-test.") {
			return unknownFlag(cmd)
		}
	}
	return nil
}

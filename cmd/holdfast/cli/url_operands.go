package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

var (
	// nameFlags take the name of a queue or of messages.
	nameFlags = []string{"queue", "from", "to", "to-queue", "exchange", "destination", "consumer", "namespace", "id", "replay-id", "group", "key", "filter"}

	// commandsWithURL take a URL as their operand.
	commandsWithURL = []string{"login", "logout", "health"}
)

// rejectMisplacedURL refuses a URL with a password where a queue, an id or another name belongs. Commands quote such
// names in their results, errors and advice, and the audit log would keep the password.
func rejectMisplacedURL(cmd *cobra.Command, operands []string) (err error) {
	const advice = "is a URL with a password. A broker's URL belongs in HOLDFAST_BROKER, and a store's in HOLDFAST_STORE"
	if i := slices.IndexFunc(operands, textfmt.IsURLWithPassword); i >= 0 && !slices.Contains(commandsWithURL, cmd.Name()) {
		return cmdutil.Usagef("operand %d %s", i+1, advice)
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(nameFlags, f.Name) {
			return
		}
		values := []string{f.Value.String()}
		if list, isList := f.Value.(pflag.SliceValue); isList {
			values = list.GetSlice()
		}
		if slices.ContainsFunc(values, textfmt.IsURLWithPassword) {
			err = cmdutil.Usagef("the value of --%s %s", f.Name, advice)
		}
	})
	return err
}

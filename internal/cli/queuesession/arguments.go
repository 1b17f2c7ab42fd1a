package queuesession

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// OneQueue is for a command that takes the name of one queue.
func OneQueue(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs the name of one queue: holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// QueueAndID is for a command that takes a queue and one of its messages.
func QueueAndID(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if len(args) != 2 {
		return fmt.Errorf("%s needs a queue and a message's id, or its position as '#1': holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// QueuesOrGroup is for a command that acts in several queues: those that are named, or all that
// have messages of a group.
func QueuesOrGroup(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if slices.Contains(args, "") { // with --from it would stand for every queue
		return errors.New("the name of a queue is empty")
	}
	if len(args) == 0 && !cmd.Flags().Changed("group") && !cmd.Flags().Changed("filter") && !cmd.Flags().Changed("from") {
		return errors.New(cmd.Name() + " needs the name of a queue, or several: holdfast " + cmd.Use + "; or --group, which acts on every queue with that group")
	}
	return nil
}

// SuggestedCommand returns a command for the user to paste, with the flags of where.
func SuggestedCommand(r *cmdutil.Runtime, verb string, where Flags, operands ...string) string {
	text := "holdfast " + verb
	if name, _, _ := strings.Cut(verb, " "); slices.Contains([]string{"replay", "discard", "export"}, name) && !strings.Contains(verb, " --filter ") &&
		(filterStart(operands) >= 0 || len(MessageNumbers(operands)) > 0) {
		text += " " + anyQueueFilter
	}
	if where.Shared {
		text += " --shared"
	}
	if where.From != "" {
		text += " --from " + textfmt.ShellWord(where.From)
	}
	if where.AcceptCharge {
		text += " --allow-side-effects"
	}
	text += OwnHeaderArgs()
	if r.Namespace != app.DefaultNamespace {
		text += " --namespace " + textfmt.ShellWord(r.Namespace)
	}
	return strings.TrimSpace(text + " " + textfmt.ShellOperands(operands...))
}

// OwnHeaderArgs repeats the names of a site's own headers for a suggested command.
func OwnHeaderArgs() (text string) {
	custom := dlqformat.InUse() // the groups and queues that were shown depend on them
	args := slices.Concat(
		cmdutil.FlagArgs("error-header", custom.Error...), cmdutil.FlagArgs("origin-header", custom.Origin...),
		cmdutil.FlagArgs("counter-header", custom.Counter...), cmdutil.FlagArgs("payload-field", custom.Payload...),
	)
	for _, arg := range args {
		text += " " + arg
	}
	return text
}

// rejectDetachedWaitValue finds the time of a --wait that was typed without an equals sign: it would be
// taken for a queue.
func rejectDetachedWaitValue(cmd *cobra.Command, args []string) error {
	for _, arg := range args {
		if _, err := timetext.Duration(arg); err == nil && cmd.Flags().Changed("wait") {
			return fmt.Errorf("write the time of --wait after an equals sign: --wait=%s", arg)
		}
	}
	return nil
}

package queuesession

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// The functions here are for [cobra.Command.Args]. They check the number of operands, and say what is missing.

// OneQueue accepts the name of one queue.
func OneQueue(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs the name of one queue: holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// QueueAndID accepts a queue and one of its messages.
func QueueAndID(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if len(args) != 2 {
		return fmt.Errorf("%s needs a queue and a message's id, or its position as '#1': holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// QueuesOrGroup accepts any number of queues. Without one, a flag must say which messages are meant, so that a bare
// command never acts on everything.
func QueuesOrGroup(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if slices.Contains(args, "") { // With --from, an empty name would select the messages of every queue.
		return errors.New("the name of a queue is empty")
	}
	hasSelectingFlag := slices.ContainsFunc([]string{"group", "filter", "from"}, cmd.Flags().Changed)
	if len(args) == 0 && !hasSelectingFlag {
		return errors.New(cmd.Name() + " needs the name of a queue, or several: holdfast " + cmd.Use + "; or --group, which acts on every queue with that group")
	}
	return nil
}

// rejectDetachedWaitValue refuses "--wait 30s". The value of that flag is optional, so it needs an equals sign, and 30s
// would be taken for a queue.
func rejectDetachedWaitValue(cmd *cobra.Command, args []string) error {
	for _, arg := range args {
		if _, err := timetext.Duration(arg); err == nil && cmd.Flags().Changed("wait") {
			return fmt.Errorf("write the time of --wait after an equals sign: --wait=%s", arg)
		}
	}
	return nil
}

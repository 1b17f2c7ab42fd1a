package queuecmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
)

// queueFlags are the flags that holdfast queue and its subcommands share.
type queueFlags struct {
	store      storesession.Flags
	brokerName string // --on: the name of one of serve's brokers; empty for all
}

// NewQueue returns the command holdfast queue.
func NewQueue(r *cmdutil.Runtime) *cobra.Command {
	f := queueFlags{store: storesession.Flags{OnlyStates: true}}
	show := f.inStoreOrOnBroker(r, f.show, showOnBroker)
	cmd := &cobra.Command{
		Use:     "queue [QUEUE]",
		Aliases: []string{"queues"},
		Short:   "List the state of each queue; pause, resume or limit its consumers",
		Long: "Queue lists the queues that holdfast serve watches, the worst first. Each is flowing, idle, falling\n" +
			"behind, failing, stuck, paused, unknown, or has no consumer. WAIT is that of its oldest unfinished\n" +
			"message. A state is due once it is an incident, usually because the wait has passed its LIMIT.\n" +
			"Idle means that nothing waits, not even for a retry. Unknown may mean that work waits, and none has\n" +
			"been seen to succeed yet.\n\n" +
			"With a name, it is the same as queue show, which says why that queue does not move. Without a failure\n" +
			"store, it asks the broker how many messages have failed, are retrying and are waiting.\n\n" +
			"The commands below it steer the consumers that report to serve. See docs/run/monitoring.md.",
		Example: "  holdfast queue\n  holdfast queue orders\n  holdfast queue pause orders --why 'bad deploy'",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return show(cmd, args)
			}
			return f.inStoreOrOnBroker(r, f.list, listOnBroker)(cmd, args)
		},
	}
	f.store.Add(cmd)
	new(cmdutil.ManagementFlags).AddURL(cmd) // its value reaches the commands as r.ManagementURL
	cmd.PersistentFlags().StringVar(&f.brokerName, "on", "", "only the queues on the broker with this `NAME` in the file of serve")
	cmd.AddCommand(&cobra.Command{
		Use:   "show QUEUE",
		Short: "Show one queue's counts and consumers, and why it does not move",
		Long: "Show prints the counts of one queue, who consumes it, and the doctor's findings about it. The worst finding\n" +
			"comes in full, and a loss comes before a delay. Findings do not change the exit code.\n\n" +
			"Without serve, it watches the queue's counts for up to 10 seconds, and receives no message.\n" +
			"It stops after 15 seconds, and names what it has not checked. With --output json it only counts.\n\n" +
			"Brokers do not count the messages that expire unread, so it infers such a loss, and can miss a small or an\n" +
			"old one. On RabbitMQ, a delay queue without a TTL can look like a work queue whose service is down.\n\n" +
			"Beside serve it does not watch. It prints serve's findings, and the queue's state, wait, recent errors,\n" +
			"partitions and replicas. See docs/fix/stuck-queue.md.",
		Example: "  holdfast queue show orders",
		Args:    storesession.ExactArgs(1),
		RunE:    show,
	}, f.newPause(r), f.newResume(r), f.newLimit(r), f.newPassBrake(r), f.newMute(r), f.newAccept(r))
	return cmd
}

type (
	storeAction  = func(context.Context, *storesession.Session, []string) error
	brokerAction = func(context.Context, *cmdutil.Runtime, []string) error
)

// inStoreOrOnBroker returns a RunE that calls inStore. If there is no failure store, and a broker is named, it calls
// onBroker instead.
func (f *queueFlags) inStoreOrOnBroker(r *cmdutil.Runtime, inStore storeAction, onBroker brokerAction) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		store, err := f.store.Open(cmd.Context(), r)
		hasNoStore := cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore)
		flagsMeanStore := f.brokerName != "" || f.store.URL != ""
		if hasNoStore && r.HasBroker() && !flagsMeanStore {
			return onBroker(cmd.Context(), r, args)
		}
		if err != nil {
			return err
		}
		defer store.Close()
		return inStore(cmd.Context(), store, args)
	}
}

// openWithoutStore opens the broker for counting. listWithin is as in [queuesession.Options].
func openWithoutStore(ctx context.Context, r *cmdutil.Runtime, listWithin time.Duration) (*queuesession.Session, error) {
	return queuesession.Open(ctx, r, &queuesession.Flags{NoStore: true}, queuesession.Options{ScansOnce: true, ListWithin: listWithin})
}

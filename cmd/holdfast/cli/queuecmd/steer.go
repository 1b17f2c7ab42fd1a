package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// These subcommands change a queue's settings in the failure store. A pause, a limit and pass-brake are meant for the
// queue's replicas: the Holdfast consumers that send reports to holdfast serve. Those confirm a change in a later
// report, and the command waits for that. mute and accept change only serve's alarms.

// confirmTimeout is how long a command waits for the replicas to confirm a change.
const confirmTimeout = 20 * time.Second

// asSteeringCommand gives cmd the flag --why, and a RunE that changes the queue in its first operand. The command's
// name is the action. fillChange fills in the change from the other operands and the flags, and may be nil.
func (f *queueFlags) asSteeringCommand(r *cmdutil.Runtime, cmd *cobra.Command, fillChange func(c *queuestate.Change, operands []string) error) *cobra.Command {
	var why string
	cmdutil.AddWhy(cmd, &why)
	cmd.RunE = f.store.RunE(r, func(ctx context.Context, store *storesession.Session, args []string) error {
		change := queuestate.Change{Action: queuestate.Action(cmd.Name()), By: store.AuditAction(why).By, Why: why}
		if fillChange != nil {
			if err := fillChange(&change, args[1:]); err != nil {
				return cmdutil.AsUsage(err)
			}
		}
		queue, err := f.findOne(ctx, store, args[0])
		if err != nil {
			return err
		}
		return f.steer(ctx, store, queue, change)
	})
	return cmd
}

// steer saves a change, and reports its effect.
func (f *queueFlags) steer(ctx context.Context, store *storesession.Session, queue incident.Source, change queuestate.Change) error {
	store.NoteConsole()
	// The brake pauses a consumer when most messages fail. Without it, they all use up their attempts.
	if change.Action == queuestate.PassBrake && change.For > 0 {
		if err := store.Confirm(ctx, "Park all failing messages of %s, and discard those with sensitive keys?", queue.Queue); err != nil {
			return err
		}
	}
	warnings, err := store.Sources.Steer(ctx, queue, change)
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		store.Warnf("%s", warning)
	}
	if change.Action == queuestate.Mute {
		return store.ReportAction(string(change.Action), queue.Queue, fmt.Sprintf("%s has %s muted", queue.Queue, textfmt.Count(len(change.States), "state")))
	}
	if change.Action == queuestate.Accept {
		q, err := store.Sources.Get(ctx, queue)
		if err != nil {
			return fmt.Errorf("the max wait is saved, but could not be read: %w", err)
		}
		return store.ReportAction(string(change.Action), queue.Queue, fmt.Sprintf("the max wait of %s is now %s", queue.Queue, timetext.Format(q.MaxWait())))
	}
	return f.reportOnReplicas(ctx, store, queue, change)
}

// reportOnReplicas waits until the consumers have applied a saved change, and fails if some have not.
func (f *queueFlags) reportOnReplicas(ctx context.Context, store *storesession.Session, queue incident.Source, change queuestate.Change) error {
	detail, err := awaitReplicas(ctx, store, queue)
	if err != nil {
		return fmt.Errorf("the setting is saved, but its replicas could not be read: %w", err)
	}
	if change.Action == queuestate.Resume {
		defer store.NoteObstacles(detail.Obstacles(), f.brokerName) // Below the result, name whatever else still stops the queue.
	}
	settings := strings.Join(detail.Control.Settings(), ", ")
	// A consumer that serve does not know may obey a pause. But a script must not go on as if the queue stood still.
	nobodyConfirms := detail.Reporting == 0 && settings != ""
	if detail.Confirmed < detail.Reporting || nobodyConfirms {
		return cmdutil.Incomplete(fmt.Sprintf("the setting is saved. %s. See holdfast queue show %s", detail.Confirmation(), textfmt.ShellOperands(queue.Queue)))
	}
	return store.ReportAction(string(change.Action), queue.Queue, fmt.Sprintf("%s is %s. %s", queue.Queue, cmp.Or(settings, "not paused or limited"), detail.Confirmation()))
}

// awaitReplicas polls the store until all replicas have confirmed the queue's settings, or confirmTimeout has passed.
func awaitReplicas(ctx context.Context, store *storesession.Session, queue incident.Source) (queuestate.Detail, error) {
	for began := time.Now(); ; {
		q, err := store.Sources.Get(ctx, queue)
		if err != nil || q.Confirmed == q.Reporting || time.Since(began) > confirmTimeout {
			return q, err
		}
		wait.Sleep(ctx, time.Second)
	}
}

func (f *queueFlags) newPause(r *cmdutil.Runtime) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause QUEUE",
		Short: "Pause all consumers of a queue, also those that start later; they stay ready",
		Long: "Pause stops the consumers that report to serve, and their running calls finish. Serve reminds you of the\n" +
			"pause until you end it. A TTL or a length limit can delete the backlog meanwhile, so pause refuses such a\n" +
			"queue until you accept the risk. It cannot see an expiration that a producer sets on each message.\n\n" +
			"On RabbitMQ and JetStream, a paused queue has no consumer, so the doctor reports one as missing.\n\n" +
			"The exit code is 1 if serve knows no replica, or if one has not confirmed within 20 seconds. The pause is\n" +
			"saved all the same. A serve without a sign-in does not know the consumers of other local users: they obey\n" +
			"a pause, but cannot confirm it.",
		Example: "  holdfast queue pause orders --why 'bad deploy'",
		Args:    storesession.ExactArgs(1),
	}
	risks := cmd.Flags().StringSlice("accept-risk", nil, "pause despite the risk with this `CODE`: expiry, overflow or unknown-limits")
	return f.asSteeringCommand(r, cmd, func(c *queuestate.Change, _ []string) (err error) {
		c.Accepted, err = queues.ParseCodes(*risks)
		return err
	})
}

func (f *queueFlags) newResume(r *cmdutil.Runtime) *cobra.Command {
	return f.asSteeringCommand(r, &cobra.Command{
		Use:   "resume QUEUE",
		Short: "End a person's pause of a queue, and name whatever else stops it",
		Long: "Queue resume ends the pause that a person has set, and names whatever else still stops the queue.\n" +
			"For held messages, use holdfast resume.",
		Example: "  holdfast queue resume orders",
		Args:    storesession.ExactArgs(1),
	}, nil)
}

func (f *queueFlags) newLimit(r *cmdutil.Runtime) *cobra.Command {
	return f.asSteeringCommand(r, &cobra.Command{
		Use:   "limit QUEUE RATE",
		Short: "Limit all consumers of a queue to RATE messages a second together; 0 ends the limit",
		Long: "Limit divides the rate among the replicas that report to serve and have work. Their sum can exceed it for\n" +
			"some seconds after a replica starts. A replica also exceeds a very low limit if a message would otherwise\n" +
			"wait in it for over ten minutes, because the broker would take that message back.",
		Example: "  holdfast queue limit orders 20",
		Args:    storesession.ExactArgs(2),
	}, func(c *queuestate.Change, operands []string) (err error) {
		c.Rate, err = strconv.ParseFloat(operands[0], 64)
		if err != nil {
			return errors.New("the rate must be a number of messages a second")
		}
		return nil
	})
}

func (f *queueFlags) newPassBrake(r *cmdutil.Runtime) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pass-brake QUEUE",
		Short: "Turn the brake off for a while, so that failing messages are parked and the good ones run",
		Long: "While the brake is off, each message is parked after its last attempt. Messages that match the consumer's\n" +
			"sensitive keys are discarded instead. Only the consumers that report to serve obey.",
		Example: "  holdfast queue pass-brake orders --for 30m",
		Args:    storesession.ExactArgs(1),
	}
	duration := cmd.Flags().Duration("for", queuestate.DefaultPassBrake, "for how long, up to 24h; 0s ends it")
	return f.asSteeringCommand(r, cmd, func(c *queuestate.Change, _ []string) error {
		c.For = *duration
		return nil
	})
}

func (f *queueFlags) newAccept(r *cmdutil.Runtime) *cobra.Command {
	return f.asSteeringCommand(r, &cobra.Command{
		Use:     "accept QUEUE",
		Short:   "Accept the wait of a queue's last alarm as normal, which sets a max wait above it",
		Example: "  holdfast queue accept reports --why 'it runs hourly'",
		Args:    storesession.ExactArgs(1),
	}, nil)
}

func (f *queueFlags) newMute(r *cmdutil.Runtime) *cobra.Command {
	return f.asSteeringCommand(r, &cobra.Command{
		Use:   "mute QUEUE STATES",
		Short: "Stop announcing what is normal for a queue: no_consumer, stuck, falling_behind, or none",
		Long: "Mute ends an open alarm for these states, and announces no new one. Muting no_consumer also hides a consumer\n" +
			"that dies later. For a retired queue, choose Stop watching on its page in the console instead.",
		Example: "  holdfast queue mute reports no_consumer,falling_behind",
		Args:    storesession.ExactArgs(2),
	}, func(c *queuestate.Change, operands []string) error {
		// This also accepts the states as a list prints them: "no consumer, falling behind".
		states := strings.NewReplacer("-", "_", ", ", ",", " ", "_").Replace(operands[0])
		for word := range strings.SplitSeq(states, ",") {
			if word != "none" {
				c.States = append(c.States, queuestate.State(word))
			}
		}
		return nil
	})
}

package consumecmd

import (
	"context"
	"errors"
	"log/slog"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// A RabbitMQ policy with a TTL or a length limit may also match the queues in which Holdfast keeps failed messages: the
// parked queue and the hold queue. The broker would then silently delete them. consume --check fails for such a policy,
// and a normal start warns of it.

const (
	deletingPolicyRemedy  = "change the policy's pattern so that it leaves out Holdfast's queues. If your hosting plan sets it, holdfast serve can save the parked messages, but not those that are held or wait for a retry"
	deletingPolicyUnknown = "cannot tell whether a policy deletes parked messages: set HOLDFAST_MANAGEMENT, or run holdfast doctor --queue"
)

func (c *consumeConfig) parkedAndHoldQueues(b broker.FailureQueueNamer) (queues []string) {
	for _, q := range c.queues {
		parked, _ := b.ParkedPlace(q.name)
		queues = append(queues, parked, b.HoldPlace(q.name))
	}
	return queues
}

// checkDeletingPolicies returns an error for each policy that deletes messages from these queues.
func checkDeletingPolicies(ctx context.Context, r *cmdutil.Runtime, queues []string) (problems error) {
	warnings, err := r.RemovalWarnings(ctx, &cmdutil.ManagementFlags{}, queues)
	if err != nil {
		r.Warnf("%s (%v)", deletingPolicyUnknown, err)
	}
	for _, sentence := range warnings {
		problems = errors.Join(problems, cmdutil.Usagef("%s: %s", sentence, deletingPolicyRemedy))
	}
	return problems
}

// warnOfDeletingPolicies logs a warning for each such policy. It works in the background, so that a slow management API
// delays no message.
func warnOfDeletingPolicies(ctx context.Context, r *cmdutil.Runtime, queues []string, logger *slog.Logger) (stop func()) {
	if len(queues) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		warnings, err := r.RemovalWarnings(ctx, &cmdutil.ManagementFlags{}, queues)
		if err != nil && ctx.Err() == nil {
			logger.Info("holdfast: "+deletingPolicyUnknown, "why", err)
		}
		for _, sentence := range warnings {
			logger.Warn("holdfast: parked or held messages can be lost", "why", sentence, "remedy", deletingPolicyRemedy)
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

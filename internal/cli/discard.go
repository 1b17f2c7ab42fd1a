package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

func newDiscard(r *root) *cobra.Command {
	var place placeFlags
	var pick selectFlags
	var dryRun bool
	cmd := &cobra.Command{
		Use:     "discard Q…",
		Short:   "Remove parked messages for good; 'export --remove' keeps a copy",
		Example: "  holdfast discard orders --reason malformed\n  holdfast discard --group 5b0c8f2a91de",
		Args:    someQueues,
		RunE: func(cmd *cobra.Command, queues []string) error {
			return place.withBroker(cmd.Context(), r, func(b app.Broker) error {
				v := moving{root: r, done: "discarded", forGood: true}
				if err := place.drained.divert(cmd.Context(), wish{queues: queues, pick: pick, flags: []string{"--discard"}}); err != nil {
					return v.ended(err)
				}
				doing := "discarding"
				if dryRun {
					doing = "would discard"
				}
				steps, goal, err := v.plan(cmd.Context(), b, &place, queues, &pick, doing)
				if err != nil {
					return v.ended(err)
				}
				if dryRun {
					return v.rehearsed(steps, doing)
				}
				if err := v.ended(v.discard(cmd.Context(), b, steps, goal)); err != nil {
					return err
				}
				return place.whole()
			})
		},
	}
	place.addMany(cmd)
	pick.add(cmd, 0, "discard at most `N` messages")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only count")
	return cmd
}

func (v *moving) discard(ctx context.Context, b app.Broker, steps []step, goal int) error {
	if goal > 0 && !v.yes && !v.StdinTerminal {
		return usagef("nothing was discarded: there is no terminal to ask for confirmation, so give --yes")
	}
	if goal > 0 {
		if err := v.confirm(ctx, "Discard %s? This cannot be undone.", english.Count(goal, "message")); err != nil {
			return err
		}
	}
	return v.carryOut(steps, func(p triage.Place, bounds triage.Bounds) (triage.Outcome, error) {
		return triage.Discard(ctx, b, p, bounds)
	})
}

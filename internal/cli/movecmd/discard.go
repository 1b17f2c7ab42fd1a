package movecmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewDiscard returns the command holdfast discard.
func NewDiscard(r *cmdutil.Runtime) *cobra.Command {
	place := queuesession.Location{Purpose: queuesession.Purpose{NamesHeld: true}}
	var pick queuesession.Selector
	var dryRun bool
	request := func(queues []string) queuesession.MoveRequest {
		action := plancmd.Action{Request: failures.Request{Kind: failures.Discard}, Why: place.Flags.Why, DryRun: dryRun}
		return queuesession.MoveRequest{Queues: queues, Selector: pick, PlanArgs: []string{"--discard"}, Action: action}
	}
	cmd := &cobra.Command{
		Use:   "discard Q…",
		Short: "Remove parked messages; 'export --remove' keeps a copy",
		Long: "Remove parked messages. On a broker they are gone for good, so use 'export --remove' to keep a copy.\n" +
			"In a failure store, 'plan undo' brings them back. Held messages stay: discard names them, and the\n" +
			"command for them.",
		Example: "  holdfast discard orders --reason malformed\n  holdfast discard --group 5b0c8f2a91de",
		Args:    queuesession.QueuesOrGroup,
		RunE: func(cmd *cobra.Command, queues []string) error {
			ctx := cmd.Context()
			pick.ForRemoval()
			defer pick.NoteInexact(r)
			return place.WithQueues(ctx, r, &queues, func(b app.Broker) error {
				v := moveRun{Runtime: r, pastVerb: "discarded", irreversible: true, exactCount: dryRun, isDryRun: dryRun}
				if done, err := place.Broker.RedirectToPlan(ctx, request(queues)); done {
					return err
				} else if err != nil {
					return v.ensureJSONResult(err)
				}
				place.NameHeld(ctx, r, &pick, "discard")
				steps, goal, err := v.prepareSteps(ctx, b, &place, queues, &pick, "")
				if err != nil {
					return v.ensureJSONResult(err)
				}
				if dryRun {
					return v.printDryRun(steps, "would discard")
				}
				if err := v.ensureJSONResult(v.discard(ctx, b, removalChecker(&place), steps, goal)); err != nil {
					return err
				}
				return place.Coverage.CheckComplete()
			})
		},
	}
	place.Flags.AddWithDiscovery(cmd)
	pick.Add(cmd, 0, "discard at most `N` messages")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "count the messages, and change nothing")
	pick.TakeFilters(r, cmd, &place, func(ctx context.Context, d *storesession.Session, selected failures.Filter) error {
		return request(nil).RunOnStore(ctx, d, selected)
	})
	return cmd
}

func (v *moveRun) discard(ctx context.Context, b app.Broker, checker *moves.Checker, steps []moveStep, goal int) error {
	if goal > 0 && !v.Yes && !v.StdinTerminal {
		return cmdutil.Usagef("nothing was discarded: there is no terminal to ask for confirmation, so give --yes")
	}
	if goal > 0 {
		if err := v.Confirm(ctx, "Discard %s from %s? This cannot be undone.", textfmt.Count(goal, "message"), queuesOf(steps)); err != nil {
			return err
		}
	}
	return v.runSteps(steps, func(p triage.Place, bounds triage.Bounds) (triage.Outcome, error) {
		return checker.Discard(ctx, b, p, bounds)
	})
}

// queuesOf names the queues that lose messages.
func queuesOf(steps []moveStep) string {
	var names []string
	for _, s := range steps {
		if s.expected > 0 {
			names = append(names, s.Queue)
		}
	}
	return strings.Join(names, ", ")
}

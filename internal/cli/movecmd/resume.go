package movecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewResume returns the command holdfast resume.
func NewResume(r *cmdutil.Runtime) *cobra.Command {
	var place queuesession.Location
	var pick queuesession.Selector
	var rate float64
	var acceptRisks []string
	cmd := &cobra.Command{
		Use:   "resume Q",
		Short: "End a hold early: move held messages back to Q, with their counts",
		Args:  queuesession.OneQueue,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, q := cmd.Context(), args[0]
			selection, err := pick.Selection()
			if err != nil {
				return err
			}
			if rate < 0 {
				return cmdutil.Usagef("--rate must be a number of messages a second, not %v", rate)
			}
			if d, err := place.Console(ctx, r); err != nil {
				return err
			} else if d != nil {
				defer d.Close()
				return resumeOnConsole(ctx, d, q, acceptRisks, triage.Bounds{Select: selection, Limit: pick.Limit, Rate: rate})
			}
			defer cmdutil.CatchSIGPIPE()()
			return r.WithBroker(ctx, false, func(b app.Broker) error {
				gate, err := r.NewCopyGate(b, &place.Management, moves.Config{Move: queues.Move{Kind: queues.Resume, Paced: rate > 0, Ours: true}}, acceptRisks)
				if err != nil {
					return err
				}
				p := triage.Place{Queue: b.HoldPlace(q)}
				depth, err := place.DepthWithConsent(ctx, r, b, p)
				if err != nil {
					return err
				}
				v := moveRun{Runtime: r, pastVerb: "resumed"}
				bounds := triage.Bounds{Select: selection, Limit: pick.Limit, Window: triage.WindowOf(depth), Rate: rate}
				if depth.Empty() && len(selection.IDs) == 0 {
					return v.finish(triage.Outcome{}, nil)
				}
				found, err := countMatching(ctx, r, b, p, depth, &bounds)
				if err != nil {
					return err
				}
				goal := found.Moved
				if goal == 0 && len(selection.IDs) > 0 {
					return v.ensureJSONResult(queuesession.NoSuchMessage(selection))
				}
				r.Notef("%s: moving %s held messages back to %s", p.Queue, share(found, depth, bounds), q)
				if err := gate.Expect(ctx, broker.QueueName(ctx, b, q), goal); err != nil {
					return v.ensureJSONResult(err)
				}
				if err := r.Confirm(ctx, "Resume %s?", textfmt.Count(goal, "message")); err != nil {
					return err
				}
				outcome, err := gate.Resume(ctx, b, p, q, v.withProgress(bounds, goal))
				return warnOfLimit(v.finish(outcome, err), pick.Limit, outcome.Moved)
			})
		},
	}
	place.Management.AddURL(cmd)
	cmdutil.AddAcceptRisk(cmd, &acceptRisks)
	pick.Add(cmd, 0, "resume at most `N` messages")
	cmd.Flags().Float64Var(&rate, "rate", 0, "resume at most `N` messages a second; 0 is no limit")
	cmd.Flags().BoolVar(&place.AcceptCharge, "allow-side-effects", false, "continue even if browsing has side effects, such as counting as a delivery")
	return cmd
}

func resumeOnConsole(ctx context.Context, d *storesession.Session, queue string, acceptRisks []string, bounds triage.Bounds) error {
	if !bounds.Select.Empty() || bounds.Limit > 0 || bounds.Rate > 0 {
		return cmdutil.Usagef("a console resumes a whole hold at once: for a filter, --limit or --rate, set HOLDFAST_BROKER")
	}
	d.NoteConsole()
	if err := d.Confirm(ctx, "Resume the held messages of %s?", queue); err != nil {
		return err
	}
	v := moveRun{Runtime: d.Runtime, pastVerb: "resumed"}
	done, err := d.Holds.Resume(ctx, queue, acceptRisks)
	if err != nil {
		return v.ensureJSONResult(err)
	}
	for _, warning := range done.Warnings {
		d.Warnf("%s", warning)
	}
	return v.finish(triage.Outcome{Total: done.Count, Moved: done.Count}, nil)
}

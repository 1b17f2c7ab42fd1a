package movecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

type resumeFlags struct {
	where       queuesession.Flags
	pick        queuesession.Selector
	rate        float64
	acceptRisks []string
}

// NewResume returns the command holdfast resume.
func NewResume(r *cmdutil.Runtime) *cobra.Command {
	var f resumeFlags
	cmd := &cobra.Command{
		Use:   "resume Q",
		Short: "End a hold early: move held messages back to Q, with their counts",
		Long: "Resume ends a hold early: it moves held messages back to Q, with their counts. Then it names\n" +
			"whatever else still stops the queue. To end a pause, use holdfast queue resume.",
		Args: queuesession.OneQueue,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd.Context(), r, args[0]) },
	}
	f.where.Management.AddURL(cmd)
	cmdutil.AddAcceptRisk(cmd, &f.acceptRisks)
	f.pick.Add(cmd, 0, "resume at most `N` messages")
	f.pick.TrackIDs()
	cmd.Flags().Float64Var(&f.rate, "rate", 0, "resume at most `N` messages a second; 0 is no limit")
	cmd.Flags().BoolVar(&f.where.AllowSideEffects, "allow-side-effects", false, "continue even if browsing has side effects, such as counting as a delivery")
	return cmd
}

// run resumes the held messages of the queue that the user has typed.
func (f *resumeFlags) run(ctx context.Context, r *cmdutil.Runtime, typed string) (err error) {
	selection, err := f.pick.Selection()
	if err != nil {
		return err
	}
	if f.rate < 0 {
		return cmdutil.Usagef("--rate must be a number of messages a second, not %v", f.rate)
	}
	console, err := f.where.Console(ctx, r)
	if err != nil {
		return err
	}
	if console != nil {
		defer console.Close()
		return resumeOnConsole(ctx, console, typed, f.acceptRisks, triage.Bounds{Select: selection, Limit: f.pick.Limit, Rate: f.rate})
	}

	defer f.pick.RequireAllFound(&err)
	restoreSIGPIPE := cmdutil.CatchSIGPIPE()
	defer restoreSIGPIPE()
	session, err := queuesession.OpenBrokerOnly(ctx, r, &f.where)
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	name, err := resolve.Typed(ctx, session.Driver, typed)
	if err != nil {
		return err
	}
	if len(name.Groups) > 0 {
		return queuesession.ChooseGroup(name)
	}
	if err := f.resumeOnBroker(ctx, session, name.Queue, selection); err != nil {
		return session.ExplainMistyped(ctx, typed, err)
	}
	noteObstacles(ctx, r, session.Driver, name.Queue)
	return session.Coverage.CheckComplete()
}

func (f *resumeFlags) resumeOnBroker(ctx context.Context, session *queuesession.Session, q string, selection triage.Selection) error {
	r := session.Runtime
	b := session.Driver
	checker, err := r.NewCopyChecker(b, &f.where.Management, moves.Config{Move: queues.Move{Kind: queues.Resume, Paced: f.rate > 0, Ours: true}}, f.acceptRisks)
	if err != nil {
		return err
	}
	p := triage.Place{Queue: b.HoldPlace(q)}
	depth, err := session.Reader.Count(ctx, b, p, removalIntent(selection, f.pick.Limit))
	if err != nil {
		return err
	}
	session.Coverage.RecordOtherReaders(p.Queue, 0).Print(r)
	v := moveRun{Runtime: r, pastVerb: "resumed", hidden: session.Coverage.Hidden(p.Queue)}
	if depth.Empty() && len(selection.IDs) == 0 {
		return v.finish(triage.Outcome{}, nil)
	}
	step := moveStep{Place: p, Bounds: triage.Bounds{Select: selection, Limit: f.pick.Limit, Window: triage.WindowOf(depth), Rate: f.rate}}
	preview := newPreview(r, selection, previewStyle{})
	if _, err := step.count(ctx, b, depth, preview); err != nil {
		return err
	}
	if step.expected == 0 && len(selection.IDs) > 0 {
		return v.ensureJSONResult(queuesession.NoSuchMessage(selection.IDs))
	}
	preview.print()
	r.Notef("%s: moving %s held messages back to %s", p.Queue, step.describeCount(depth, v.hidden), q)
	if err := checker.Expect(ctx, q, step.expected); err != nil {
		return v.ensureJSONResult(err)
	}
	if err := r.Confirm(ctx, "Resume %s?", textfmt.Count(step.expected, "message")); err != nil {
		return err
	}
	outcome, err := checker.Resume(ctx, b, p, q, v.withProgress(step.Bounds, step.expected))
	err = v.finish(outcome, err)
	return warnOfLimit(err, f.pick.Limit, outcome.Moved)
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
	err = v.finish(triage.Outcome{Total: done.Count, Moved: done.Count}, nil)
	unseen := noteObstaclesInStore(ctx, d, queue)
	if unseen != nil {
		noteUnknownState(d.Runtime, queue, unseen)
	}
	return err
}

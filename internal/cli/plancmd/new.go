package plancmd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
)

type planFlags struct {
	request            failures.Request
	changes            cmdutil.ChangeFlags
	why, inDoubt       string
	all, discard, edit bool
}

func newPlanNew(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	var f planFlags
	cmd := &cobra.Command{
		Use:   "new FILTER --why REASON",
		Short: "Make a plan of the messages that match now, and show its preview; this changes no message",
		Long:  "New makes a plan of the messages that match now, and shows its preview. It changes no message.\n\n" + storesession.FilterHelp,
		Example: "  holdfast plan new group:5b0c --rate 50 --why 'the bank is back'\n" +
			"  holdfast plan new reason:malformed --discard --why 'test orders'\n  holdfast plan new group:77aa --set body.currency=EUR --why 'wrong currency'",
		Args: func(_ *cobra.Command, args []string) error { return f.parseArgs(args) },
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error { return f.run(ctx, d) }),
	}
	cmdutil.AddWhy(cmd, &f.why)
	f.changes.Add(cmd)
	flags, q := cmd.Flags(), &f.request
	flags.BoolVar(&f.all, "all", false, "take all failed messages; without it, give a filter")
	flags.BoolVar(&f.discard, "discard", false, "discard the messages; plan undo restores them")
	flags.BoolVar(&f.edit, "edit", false, "replay one message with changes, made in $EDITOR or by --body, --set-header and --remove-header")
	flags.IntVar(&q.Limit, "limit", 0, "take only the oldest `N` messages")
	flags.Float64Var(&q.Rate, "rate", 0, "at most `N` messages a second; 0 is no limit")
	flags.BoolVar(&q.NoTrial, "no-trial", false, "send all messages without a trial, and do not stop if they fail")
	flags.DurationVar(&q.Patience, "patience", 0, "the trial counts as passed if no failure is reported within this `TIME`; default as long as the messages took to fail")
	flags.StringVar(&f.inDoubt, "in-doubt", "again", "if nobody knows whether a copy has arrived: send it again, or ask, which leaves the message failed")
	flags.StringVar(&q.Queue, "to-queue", "", cmdutil.HelpToQueue)
	flags.StringArrayVar(&q.RefuseKeys, "refuse-keys", nil, cmdutil.HelpRefuseKeys)
	cmdutil.AddAcceptRisk(cmd, &q.AcceptRisks)
	cmdutil.AddRetryPermitted(cmd, &q.RetryPermitted)
	flags.BoolVar(&q.AcceptOrigin, "accept-origin", false, cmdutil.HelpAcceptOrigin)
	flags.BoolVar(&q.Malformed, "malformed", false, cmdutil.HelpMalformed)
	flags.StringVar((*string)(&q.Expiration), "expiration", "", cmdutil.HelpExpiration)
	for _, name := range strings.Fields("edit set remove rename convert move body set-header remove-header no-trial patience in-doubt to-queue refuse-keys accept-origin retry-permitted malformed expiration") {
		cmd.MarkFlagsMutuallyExclusive("discard", name)
	}
	return cmd
}

func (f *planFlags) parseArgs(args []string) error {
	q := &f.request
	q.Kind = failures.Replay
	q.Filter = storebackend.FilterFromArgs(args)
	q.LeaveDoubtful = f.inDoubt == "ask"
	if f.discard {
		q.Kind = failures.Discard
	}
	f.edit = f.edit || len(f.changes.Args()) > 0
	switch {
	case len(q.Filter.Parts()) == 0 && !f.all:
		return cmdutil.Usagef("which messages? Give a filter, such as group:5b0c, or --all")
	case strings.TrimSpace(f.why) == "":
		return cmdutil.Usagef("a plan needs a reason for the audit log: give --why")
	case f.inDoubt != "again" && f.inDoubt != "ask":
		return cmdutil.Usagef("--in-doubt must be again or ask, not %q", f.inDoubt)
	}
	return nil
}

func (f *planFlags) run(ctx context.Context, d *storesession.Session) (err error) {
	if f.edit {
		defer func() { f.changes.CleanUpDraft(d.Runtime, err) }()
		if err := f.composeEdit(ctx, d); err != nil {
			return err
		}
	}
	f.request.IncludeHeld = !f.discard
	f.request.AcceptWrappers = !f.discard && d.StdinTerminal && !d.Yes
	p, err := MakePlan(ctx, d, f.request, f.why)
	if err != nil {
		return err
	}
	if err := p.awaitTargetCheck(ctx); err != nil {
		return err
	}
	return p.Report(ctx, 0)
}

// awaitTargetCheck waits briefly, because a server checks the target queues as soon as it sees the plan.
func (p *View) awaitTargetCheck(ctx context.Context) error {
	const moment = 3 * time.Second
	for began := time.Now(); p.Snapshot.Served && slices.ContainsFunc(p.Plan.Targets, p.targetUnchecked) && time.Since(began) < moment; {
		if err := p.waitAndRefresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// MakePlan returns a plan that is ready, or shows why it has no messages.
func MakePlan(ctx context.Context, d *storesession.Session, r failures.Request, why string) (*View, error) {
	if why == "REASON" && d.StdinTerminal { // pasted from a suggestion
		why = d.Ask(ctx, "Your reason, for the audit log:")
	}
	if why == "REASON" {
		return nil, cmdutil.Usagef("replace REASON with your reason, for the audit log, such as --why 'the bank is back'")
	}
	scoped, err := d.Scope.Limit(r.Filter)
	if err != nil {
		return nil, err
	}
	r.Filter = scoped
	d.NoteConsole()
	ctx, clearProgress := d.ShowSearch(ctx)
	plan, err := d.Plans.New(ctx, r, d.AuditAction(why))
	clearProgress()
	if err != nil {
		return nil, err
	}
	p := &View{Session: d, Plan: plan}
	if plan.Total > 0 {
		return p, nil
	}
	if err := p.show(ctx); err != nil {
		return nil, err
	}
	return nil, cmdutil.Incomplete("nothing was planned: all messages that match are left out")
}

// composeEdit lets the person change the one message that matches, unless the flags name changes for any number.
func (f *planFlags) composeEdit(ctx context.Context, d *storesession.Session) error {
	if len(f.changes.Fields) > 0 {
		f.request.Changes = f.changes.Fields
		_, err := f.changes.Fields.Parse()
		return err
	}
	found, err := d.Messages.Search(ctx, f.request.Filter, failures.Paging{Size: 2})
	if err != nil {
		return err
	}
	if len(found.Items) == 0 { // else the preview says it
		storesession.WarnUnchecked(d.Runtime, found.Unchecked)
	}
	if len(found.Items) != 1 || found.Next != 0 {
		return cmdutil.Usagef("an edit is for exactly one message, such as number:17. To find it: %s\nto change many, give --set, --remove or --rename, as in --set body.currency=EUR",
			d.Command("messages", f.request.Filter))
	}
	m, err := storebackend.OpenUnedited(ctx, d.Messages, found.Items[0].Number)
	if err != nil {
		return err
	}
	if m.Stored == nil {
		return storebackend.ErrPayloadNeedsOperator
	}
	d.ReportWithheld(&m, false)
	e, err := f.changes.Compose(ctx, d.Runtime, m.Stored)
	// Another message may match by the time the editor ends.
	f.request.Filter = f.request.Filter.Without("number").And("number", strconv.FormatInt(found.Items[0].Number, 10))
	f.request.Edit = &failures.Edit{Body: e.Body, Headers: e.Headers, What: e.What}
	return err
}

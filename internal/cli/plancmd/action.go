package plancmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Action is a replay, a discard or an edit of stored messages, in one command.
type Action struct {
	failures.Request
	Why      string
	DryRun   bool
	Wait     time.Duration
	Changes  *cmdutil.ChangeFlags // of an edit
	Schedule storebackend.Schedule

	// BeforeStart exports the messages of a discard, and may be nil. If it fails, the plan is cancelled.
	BeforeStart func(context.Context, *View) error
}

// Run makes the plan for an action, shows it, asks, and starts it.
func Run(ctx context.Context, d *storesession.Session, a Action) (err error) {
	if err := checkAction(d, &a); err != nil {
		return err
	}
	a.Filter, err = d.Scope.Limit(a.Filter)
	if err != nil {
		return err
	}
	f := planFlags{request: a.Request}
	if a.Changes != nil {
		f.changes = *a.Changes
		defer func() { f.changes.CleanUpDraft(d.Runtime, err) }()
		if err := f.composeEdit(ctx, d); err != nil {
			return err
		}
	}
	if a.DryRun {
		return dryRun(ctx, d, f.request, f.changes.Diff)
	}
	p, err := MakePlan(ctx, d, f.request, cmp.Or(a.Why, "REASON"))
	if err != nil {
		return err
	}
	if err := p.confirmAndStart(ctx, &a); err != nil { // an open plan would keep its messages from the next one
		return errors.Join(err, d.Plans.Cancel(context.WithoutCancel(ctx), p.Plan.ID, d.AuditAction("it was not started")))
	}
	if err = p.afterStart(ctx, a.Wait); err == nil && len(p.Plan.Refused)+len(p.Plan.Taken) > 0 {
		err = cmdutil.Incomplete("some messages that match were left out: " + p.subcommand("show"))
	}
	return err
}

func checkAction(d *storesession.Session, a *Action) error {
	if a.BeforeStart != nil { // a console's export lacks the hidden values, so it is no safe copy
		if _, err := d.Database("export --remove", "Export the messages, and then discard them"); err != nil {
			return err
		}
	}
	switch _, err := a.Filter.States(); {
	case err != nil, a.DryRun:
		return err
	case a.Why == "" && !d.StdinTerminal:
		return cmdutil.Usagef("nothing was done: the failure store needs a reason for its audit log, so give --why")
	case a.Kind == failures.Discard && a.BeforeStart == nil && !d.Yes && !d.StdinTerminal:
		return cmdutil.Usagef("nothing was discarded: there is no terminal to ask for confirmation, so give --yes")
	case !d.Snapshot.Served && a.Kind != failures.Discard:
		return cmdutil.Incomplete("nothing was done: start holdfast serve, which sends the messages of the failure store")
	}
	return nil
}

func (p *View) confirmAndStart(ctx context.Context, a *Action) error {
	err := p.awaitTargetCheck(ctx)
	if err == nil {
		err = p.show(ctx)
	}
	if risk, refused := queues.Refusal(p.Plan.Risks(&p.Snapshot.Status)); refused && err == nil {
		err = &moves.RefusedError{Risk: risk}
	}
	if err == nil {
		err = p.Confirm(ctx, "Start %s%s?", p.name(), schedulePhrase(a.Schedule))
	}
	if err == nil && a.BeforeStart != nil {
		err = a.BeforeStart(ctx, p)
	}
	if err != nil {
		return err
	}
	return p.Plans.Start(ctx, p.Plan.ID, storebackend.StartOptions{AcceptOverflow: p.acceptsOverflow(), Schedule: a.Schedule}, p.AuditAction(p.Plan.Why))
}

// dryRun makes no plan, so it does not know which messages one would refuse.
func dryRun(ctx context.Context, d *storesession.Session, r failures.Request, changes []string) error {
	numbers, left, err := d.SelectNumbers(ctx, r.Filter, r.Limit)
	n, oldest := int64(len(numbers)), []failures.Summary{}
	if err == nil && n > 0 {
		err = storebackend.EachSummary(ctx, d.Messages, storebackend.NumberFilter(numbers[:min(n, failures.Samples)]...).And("state", "all"), func(m failures.Summary) { oldest = append(oldest, m) })
	}
	if err != nil {
		return err
	}
	compared, err := d.Messages.Compared(ctx, r.Filter, oldest)
	if err != nil {
		return err
	}
	if len(r.Changes) > 0 {
		if changes, err = sampleDiff(ctx, d, r.Changes, oldest); err != nil {
			return err
		}
	}
	selects := r.Filter.Describe(d.Snapshot.At)
	if d.JSON() {
		return d.EmitJSON(storesession.WithUnchecked(map[string]any{
			"type": "result", "verb": string(r.Kind) + "ed", "dry_run": true, "moved": n, "selects": selects, "sample": oldest, "difference": changes,
			"compared": compared,
		}, left))
	}
	v := render.Details{W: d.Stdout}
	printSelection(&v, selects, oldest, compared)
	v.Lines("changes", strings.Join(changes, "\n"))
	d.Printf("dry run: would %s up to %s; nothing was changed", r.Kind, textfmt.Amount(n, "stored message"))
	return nil
}

// sampleDiff is for a dry run, which has no plan to ask.
func sampleDiff(ctx context.Context, d *storesession.Session, fields cmdutil.PatchFlags, sample []failures.Summary) (lines []string, err error) {
	changes, err := fields.Parse()
	if err != nil {
		return nil, err
	}
	hide := d.Snapshot.Policy.Hide
	for _, listed := range sample {
		m, err := d.Messages.Open(ctx, listed.Number, 0)
		if err != nil || m.Stored == nil {
			return nil, cmp.Or(err, storebackend.ErrPayloadNeedsOperator)
		}
		lines = append(lines, fmt.Sprintf("message %d:", m.Number))
		lines = append(lines, changes.Diff(m.Stored, redact.New(hide.Headers, hide.Fields))...)
	}
	return lines, nil
}

func printSelection(v *render.Details, selects string, sample []failures.Summary, compared map[int64]string) {
	v.Field("selects", selects)
	for _, m := range sample {
		v.Field("such as", fmt.Sprintf("number %d%s%s%s%s", m.Number, render.UnlessZero(", id ", m.ID), render.UnlessZero(", of ", m.Queue),
			render.UnlessZero(", where ", compared[m.Number]), render.UnlessZero(": ", m.Error)))
	}
}

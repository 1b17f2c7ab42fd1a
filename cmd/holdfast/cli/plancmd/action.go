package plancmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Commands such as holdfast replay, discard and edit use this file if their messages are in the failure store. There,
// each bulk operation is a plan: a fixed set of messages with a preview, which holdfast serve sends once it is started.
// [Run] makes the plan, shows it, asks, starts it and reports.

// Action is a replay, a discard or an edit of stored messages that one command plans and starts.
type Action struct {
	failures.Request
	Why      string // the reason for the audit log; if it is empty, a person at a terminal is asked
	DryRun   bool
	Wait     time.Duration        // the value of --wait; 0 does not follow the plan
	Changes  *cmdutil.ChangeFlags // nil unless this is an edit
	Schedule storebackend.Schedule

	Management cmdutil.ManagementFlags // lets a dry run check the target queues on RabbitMQ

	// NameHeld tells the user of matching messages that are held on the broker for a later try. It is called if the
	// plan will not include those, and may be nil.
	NameHeld func()

	// BeforeStart exports the messages of a discard, and may be nil. If it fails, the plan is cancelled.
	BeforeStart func(context.Context, *View) error

	// WhileWaiting is called several times a second while the command waits for the started plan. It may be nil.
	WhileWaiting func(context.Context)

	// Rest replays the matching messages that are still on the broker, in queues that the store does not take. It may
	// be nil.
	Rest RestFunc
}

// Run makes the plan for an action, shows it, asks, and starts it.
func Run(ctx context.Context, session *storesession.Session, a Action) (err error) {
	a.decideHeldAndWrappers(session)
	if err := checkAction(session, &a); err != nil {
		return err
	}
	a.Filter, err = session.Scope.Limit(a.Filter) // to the broker of --broker
	if err != nil {
		return err
	}
	f := newPlanFlags{request: a.Request}
	if a.Changes != nil {
		f.changes = *a.Changes
		defer func() { f.changes.CleanUpDraft(session.Runtime, err) }()
		if err := f.composeEdit(ctx, session); err != nil {
			return err
		}
	}
	if a.DryRun {
		return dryRun(ctx, session, f.request, f.changes.Diff, &a.Management, a.Rest)
	}
	v, err := MakePlan(ctx, session, f.request, cmp.Or(a.Why, reasonPlaceholder))
	if err != nil {
		return err
	}
	started, err := v.startWithRest(ctx, &a)
	if !started { // a message can be in only one open plan, so this one would block the next attempt
		cancelErr := session.Plans.Cancel(context.WithoutCancel(ctx), v.Plan.ID, session.AuditAction("it was not started"))
		return errors.Join(err, cancelErr)
	}
	restErr := err // the plan runs, so the error concerns the messages that a.Rest sends from the broker
	err = v.afterStart(ctx, a.Wait)
	if err == nil && leavesOutMatches(&v.Plan) {
		err = cmdutil.Incomplete("some messages that match were left out: " + v.subcommand("show"))
	}
	return errors.Join(err, restErr)
}

// leavesOutMatches reports whether p lacks messages that it should have taken: refused ones, those in another open plan
// (Taken), or held ones that could not be read.
func leavesOutMatches(p *failures.Plan) bool {
	return len(p.Refused) > 0 || len(p.Taken) > 0 || p.Held.Missed()
}

// decideHeldAndWrappers decides whether a replay takes two special kinds of message. The replay takes them only if a
// holdfast serve has offered to send them; otherwise NameHeld tells the user of them. Wrappers are dead letters that
// look like an error report around the real message. It takes those only if a person will see the preview and be asked.
func (a *Action) decideHeldAndWrappers(session *storesession.Session) {
	a.IncludeHeld = a.IncludeHeld && session.Snapshot.ReplaysHeld
	a.AcceptWrappers = a.Kind == failures.Replay && session.StdinTerminal && !session.Yes
	if !a.IncludeHeld && a.NameHeld != nil {
		a.NameHeld()
	}
}

// checkAction refuses, before a plan is made, an action that could not be started.
func checkAction(session *storesession.Session, a *Action) error {
	exportsFirst := a.BeforeStart != nil
	if exportsFirst {
		// A console's exports lack hidden values, so this needs direct access. Database fails for a console.
		if _, err := session.Database("export --remove", "Export the messages, and then discard them"); err != nil {
			return err
		}
	}
	if _, err := a.Filter.States(); err != nil { // the filter is invalid
		return err
	}
	serveRuns := session.Snapshot.Served
	isUnconfirmed := !session.Yes && !session.StdinTerminal
	switch {
	case a.DryRun:
		return nil
	case a.Why == "" && !session.StdinTerminal:
		return cmdutil.Usagef("nothing was done: the failure store needs a reason for its audit log, so give --why")
	case a.Kind == failures.Discard && !exportsFirst && isUnconfirmed:
		return cmdutil.Usagef("nothing was discarded: there is no terminal to ask for confirmation, so give --yes")
	case !serveRuns && a.Kind != failures.Discard: // a discard sends nothing, so it needs no serve
		return cmdutil.Incomplete("nothing was done: start holdfast serve, which sends the messages of the failure store")
	}
	return nil
}

// checkAndPreview gives holdfast serve a moment to check the target queues, and prints the preview. It then fails if a
// risk forbids the plan.
func (v *View) checkAndPreview(ctx context.Context) error {
	err := v.awaitTargetCheck(ctx)
	risk, refused := queues.Refusal(v.Plan.Risks(&v.Snapshot.Status))
	if !refused {
		risk, refused = v.unconfirmedLimits()
	}
	if refused { // the error below names the risk, so the preview need not warn of it
		v.warned = append(v.warned, risk.String())
	}
	if err == nil {
		err = v.preview(ctx)
	}
	if refused && err == nil {
		err = &moves.RefusedError{Risk: risk}
	}
	return err
}

func (v *View) confirmAndStart(ctx context.Context, a *Action, rest Rest) error {
	err := v.Confirm(ctx, "%s", v.question(a.Schedule, rest))
	if err == nil && a.BeforeStart != nil {
		err = a.BeforeStart(ctx, v)
	}
	if err != nil {
		return err
	}
	options := storebackend.StartOptions{AcceptOverflow: v.confirmationAcceptsOverflow(), AcceptRisks: v.confirmedRisks(), Schedule: a.Schedule}
	return v.Plans.Start(ctx, v.Plan.ID, options, v.AuditAction(v.Plan.Why))
}

// preview prints the short preview, or the whole plan for JSON and for the edit of one message.
func (v *View) preview(ctx context.Context) error {
	if v.JSON() || v.Plan.Edit != nil {
		return v.show(ctx)
	}
	details, err := v.Plans.Details(ctx, &v.Plan, &v.Snapshot)
	if err != nil {
		return err
	}
	return v.showShortPreview(&details)
}

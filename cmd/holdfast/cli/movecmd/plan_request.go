package movecmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// planRequest describes a command that moves messages, so that a plan can do the same if they are in a failure store. A
// plan is the store's way to change messages: a stored job with a filter, a reason and an audit trail.
type planRequest struct {
	sources  []string // the queues that the user has named
	selector queuesession.Selector
	action   plancmd.Action // all that the plan needs, except its filter and limit

	// namedSourcesOnly says that on a broker, the command would refuse the messages of other sources.
	namedSourcesOnly bool

	// takesUnnamed also takes the dead letters that name no queue, from a source's own dead-letter queue.
	takesUnnamed bool

	// confirmsOrigins lets a person confirm the queues that only headers name. See origins.go.
	confirmsOrigins bool

	// sendRest replays "the rest": the messages in the queues that the store does not drain. If it is nil, the command
	// leaves those messages, and says so.
	sendRest plancmd.RestFunc

	// isStray says whether an operand that is not known as a queue is a mistake, such as a message's id: see
	// stray_operands.go. It may be nil for a command that takes one queue.
	isStray strayTest

	// These are for the commands that are suggested to the user.
	planArgs   []string // the flags with which holdfast plan new does the same
	exportFile string   // the --file of export --remove
	heldVerb   string   // the command that does the same for held messages, as far as one can

	noPlanReason string // why no plan can do the same, or ""
}

// runOnStore carries the command out through a plan, without a broker.
func (req planRequest) runOnStore(ctx context.Context, selected *queuesession.StoreSelection) error {
	var held storesession.HeldLeft
	req.action.NameHeld = func() { held = req.noteHeldInStore(ctx, selected) }
	err := req.runPlan(ctx, selected.Store, selected.Filter)
	return held.Explain(err)
}

func (req planRequest) runPlan(ctx context.Context, store *storesession.Session, selected failures.Filter) error {
	if req.noPlanReason != "" {
		return cmdutil.Usagef("nothing was done: %s", req.noPlanReason)
	}
	req.action.Filter = selected
	req.action.Limit = req.selector.Limit
	return plancmd.Run(ctx, store, req.action)
}

// satisfiesAuditLog reports whether the audit log will get a reason, or needs none. That is not so for a script that
// was written for a broker, and gives no --why.
func (req planRequest) satisfiesAuditLog(r *cmdutil.Runtime) bool {
	return req.action.Why != "" || req.action.DryRun || queuesession.CanAsk(r)
}

// storeCommand returns a command that does the same with the stored messages of a filter.
func (req planRequest) storeCommand(store *storesession.Session, selected failures.Filter) string {
	limit := cmdutil.FlagArgs("limit", render.UnlessZero("", req.selector.Limit))
	if req.exportFile != "" { // holdfast plan new would write no file.
		return store.Command("export", selected, append(limit, "--remove --file "+textfmt.ShellWord(req.exportFile), "--why REASON")...)
	}
	return store.PlanCommand(selected, append(limit, req.planArgs...)...)
}

// adviceToGiveWhy is the advice for a command that cannot run for lack of --why.
func (req planRequest) adviceToGiveWhy(store *storesession.Session, selected failures.Filter, messages int) string {
	const ask = "the failure store needs a reason for its audit log, so give --why"
	if req.action.Schedule.Unattended() { // holdfast plan new has no flags for a schedule, so there is nothing to suggest.
		return ask
	}
	return fmt.Sprintf("%s.\nthis plans the same for %s: %s", ask, textfmt.Count(messages, "message"), req.storeCommand(store, selected))
}

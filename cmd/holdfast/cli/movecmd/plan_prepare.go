package movecmd

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// The user types the same command whether the failed messages are on the broker or in a failure store. In the store,
// only a plan can move them: a stored job with a filter, a reason and an audit trail. So replay, edit, discard and
// export --remove first call preparePlan, which translates their words into a filter, and asks the store what that
// selects. plan_decision.go then decides what happens.

// preparedPlan is a plan that may run.
type preparedPlan struct {
	request  planRequest
	store    *storesession.Session
	filter   failures.Filter
	decision planDecision
}

// run makes the plan, shows it, asks, and starts it.
func (p *preparedPlan) run(ctx context.Context) error {
	var err error
	switch p.decision.action {
	case sendRestOnly:
		const messagesInPlan = 0
		err = p.request.sendRest(ctx, messagesInPlan, nil) // There is no plan to start.
	case runPlanWithRest:
		p.request.action.Rest = p.request.sendRest
		err = p.request.runPlan(ctx, p.store, p.filter)
	default:
		err = p.request.runPlan(ctx, p.store, p.filter)
	}
	if err == nil && p.decision.leftOut != "" {
		return cmdutil.Incomplete(p.decision.leftOut)
	}
	return err
}

// preparePlan returns the plan that carries a command out. It returns nil if no store has the messages, and the command
// goes on at the broker. If a store has them but no plan may run, the error says what to do instead.
func preparePlan(ctx context.Context, session *queuesession.Session, request planRequest) (*preparedPlan, error) {
	selection, err := request.selector.Selection()
	if err != nil {
		return nil, err
	}
	if err := refuseStrayOperands(ctx, session, request.sources, request.isStray); err != nil {
		return nil, err
	}
	namesQueues := len(request.sources) > 0 || session.Queues.Named.From != ""
	search := &storeSearch{Session: session, request: request, selection: selection}
	if err := search.divideQueues(ctx, namesQueues); err != nil || len(search.drained) == 0 {
		return nil, err
	}
	if err := search.selectStored(ctx); err != nil {
		return nil, err
	}
	hasUnconfirmed, err := search.confirmOrigins(ctx)
	if err != nil {
		return nil, err
	}
	search.findHolds(ctx).Print(session.Runtime)
	if !search.hasMatches() || search.isByNumbers() { // Otherwise the plan's preview warns.
		storesession.WarnUnchecked(session.Runtime, search.unchecked)
	}
	if !search.hasMatches() && !namesQueues { // The search of all queues goes on at the broker.
		return nil, nil
	}
	return search.planOfMatches(ctx, hasUnconfirmed)
}

// planOfMatches decides what becomes of the messages that the search has found.
func (s *storeSearch) planOfMatches(ctx context.Context, hasUnconfirmed bool) (*preparedPlan, error) {
	s.request.selector.TakeInexactNotices().Print(s.Runtime)
	filter, advice := s.findFilter(ctx)
	s.decideOnHeld(ctx, filter != "" && !s.isByNumbers()).Print(s.Runtime)
	facts := planFacts{
		hasMatches:     s.hasMatches(),
		hasFilter:      filter != "",
		advice:         advice,
		canRun:         s.request.satisfiesAuditLog(s.Runtime),
		leftOnBroker:   describeLeftOnBroker(ctx, s.Session, s.onBroker),
		maySendRest:    s.restFacts().maySend(),
		hasUnconfirmed: hasUnconfirmed,
	}
	if filter != "" && s.Broker.StoredMayBeFromOtherBroker {
		facts.canRun = false
		facts.advice = "the stored messages may be another broker's. If you mean them: " + s.request.storeCommand(s.Broker.Store, filter)
	}
	decision := decidePlan(facts)
	if decision.action == refusePlan {
		return nil, cmdutil.Incomplete(decision.refusal)
	}
	return &preparedPlan{request: s.request, store: s.Broker.Store, filter: filter, decision: decision}, nil
}

// filterForConsole returns the filter with which a console exports the stored messages of the named queues. It returns
// "" if there is no console, or nothing is selected there. hasOtherQueues says that some queues are on the broker.
func filterForConsole(ctx context.Context, session *queuesession.Session, selector queuesession.Selector) (selected failures.Filter, hasOtherQueues bool, err error) {
	selection, err := selector.Selection()
	if store := session.Broker.Store; err != nil || store == nil || !store.Remote() {
		return "", false, err
	}
	named := &session.Queues.Named
	search := &storeSearch{Session: session, request: planRequest{sources: named.Sources, selector: selector}, selection: selection}
	if err := search.divideQueues(ctx, named.NamesQueues()); err != nil || len(search.drained) == 0 {
		return "", false, err
	}
	if err := search.selectStored(ctx); err != nil || !search.hasMatches() {
		return "", false, err
	}
	selected, advice := search.findFilter(ctx)
	if selected == "" {
		return "", false, cmdutil.Incomplete("nothing was exported: " + advice)
	}
	return selected, len(search.onBroker) > 0, nil
}

// describeLeftOnBroker says what a plan leaves in the queues that the store does not drain, or "" if they are empty.
func describeLeftOnBroker(ctx context.Context, session *queuesession.Session, onBroker []queuesession.Target) string {
	const mostNamed = 5
	var left []string
	for _, target := range onBroker {
		depth, err := session.Driver.Depth(ctx, target.Queue)
		isEmpty := err == nil && depth.Empty()
		if isEmpty || errors.Is(err, broker.ErrMissing) {
			continue
		}
		if len(left) == mostNamed {
			left = append(left, "other queues")
			break
		}
		if err != nil || depth.Approximate {
			left = append(left, "any messages in "+target.Queue)
		} else {
			left = append(left, textfmt.Count(depth.Messages, "message")+" in "+target.Queue)
		}
	}
	if len(left) == 0 {
		return ""
	}
	flag := "--no-store"
	// Prefer --from for a single further queue of the source. With --no-store, the command would also read the queues
	// that serve consumes.
	if len(onBroker) == 1 && onBroker[0].IsExtra {
		flag = "--from " + textfmt.ShellWord(onBroker[0].Queue)
	}
	return "this leaves " + strings.Join(left, ", ") + ", which the store does not take\nfor messages that are still in a queue, run your command with " + flag
}

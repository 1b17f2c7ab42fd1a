package movecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

func (p *replayPart) count(ctx context.Context) error {
	session := p.job.session
	dryRun := p.job.flags.dryRun
	p.job.checker.Move.Ours = p.isOurs
	intent := queuesession.RemoveSome
	if !dryRun {
		intent = removalIntent(p.options.Select, p.options.Limit)
	}
	depth, err := session.Reader.CountAndCheck(ctx, session.Driver, p.source, intent, p.options.Select.IDs...)
	if err != nil {
		return err
	}
	p.hidden = session.Coverage.Hidden(p.from)
	p.options.Window = triage.WindowOf(depth)
	if depth.Empty() && !dryRun {
		return p.finish(triage.Outcome{}, nil)
	}
	p.options.Veto = p.veto
	p.takeUnnamedLetters(ctx, depth)
	if dryRun {
		return p.runDry(ctx)
	}
	if p.mayGoByDepth(ctx, depth) {
		p.goal = queuesession.CapAtLimit(depth.Messages, p.options.Limit)
		isAtLimit := p.options.Limit != 0 && p.goal >= p.options.Limit
		p.isEstimate = depth.Approximate && !isAtLimit
		defer p.showUnread()
	} else if err := p.rehearse(ctx); err != nil {
		return err
	}
	if p.unknown > 0 || !p.wasRead {
		p.warnOfSharedQueue(ctx, session.Catalog)
	}
	return p.accept(ctx)
}

// veto refuses a message for the reasons that the checker does not know: the secrets of a failure store, and a wrapper in
// a queue that the user has not named.
func (p *replayPart) veto(m *broker.Stored, _ broker.Action) (refusal string, err error) {
	switch {
	case p.job.stored != nil && moves.IsSecret(p.job.stored.secrets, m):
		return queues.Secret.Refusef(sensitive.Refusal), nil
	case p.isExtra && p.isUnconfirmedWrapper(m):
		return queues.UnclearPayload.Refusef("its body looks like a wrapper around the message"), nil
	}
	return "", nil
}

// isUnconfirmedWrapper reports whether the body of m looks like a failure report with the real message inside, and no
// person will confirm the replay after the preview's warning about that. The service would get the report.
func (p *replayPart) isUnconfirmedWrapper(m *broker.Stored) bool {
	personSeesWarning := p.job.asks() && p.wasRead
	return moves.MayBeWrapper(m) && !personSeesWarning
}

// takeUnnamedLetters lets the replay send the dead letters that do not say where they have failed. It does so only if the
// user has named one source, and nobody else is known to use this dead-letter queue.
func (p *replayPart) takeUnnamedLetters(ctx context.Context, depth broker.Depth) {
	hasOneNamedSource := p.options.Queue != "" && len(p.source.Also) == 0
	returnsToSource := !p.options.Force && p.options.Route == triage.RouteQueue
	if !hasOneNamedSource || !returnsToSource {
		return
	}
	if p.isOurs || depth.Empty() || !p.job.session.Queues.IsOwnDeadLetterQueue(ctx, p.from, p.options.Queue, depth) {
		return
	}
	p.source.ByTopic = strings.Contains(p.options.Queue, "/") // no other group can have left a letter that names only the topic
	p.options.BelongsToQueue = func(m *broker.Stored) bool {
		if p.isUnconfirmedWrapper(m) {
			p.job.preview.refuseWrapper()
			return false
		}
		return true
	}
}

// mayGoByDepth reports whether the queue's depth will do as the count, so that the replay needs no scan before it sends.
func (p *replayPart) mayGoByDepth(ctx context.Context, depth broker.Depth) bool {
	options := p.options
	checker := p.job.checker
	if options.Route != triage.RouteQueue { // The preview lists the exchanges, which only the messages show.
		return false
	}
	if checker.MayHaveLostPlaces(ctx, p.from, options.Queue) { // Its warning must come before the question.
		return false
	}
	hasToQueue := options.Force
	mayMixSources := hasToQueue && !p.isOurs // The checker refuses to send the messages of several sources to one queue.
	if hasNoSideEffect := depth.Charge == ""; mayMixSources && hasNoSideEffect {
		return false
	}
	if isWorthPreview(p.job.session, p.from, depth) {
		return false
	}
	isUnfiltered := options.Select.Empty() && len(options.RefuseKeys) == 0 && checker.Change == nil
	picksBySource := p.source.Of != ""
	if !depth.Approximate {
		return isUnfiltered && !picksBySource
	}
	if hasToQueue && picksBySource {
		return false
	}
	// Brokers with approximate counts bill each scan, so it is only worth one if a question needs the number.
	estimateWillDo := isUnfiltered && depth.Messages > 0
	return estimateWillDo || !p.job.asks()
}

// showUnread adds a part that goes by its depth to the preview.
func (p *replayPart) showUnread() {
	if !p.isReady {
		return
	}
	p.job.preview.addUnread(p.from, p.goal, p.isEstimate)
	if len(p.destinations) == 1 {
		p.job.targets[broker.Target{Key: p.destinations[0]}] += p.goal
	}
}

// rehearse counts what would be replayed, so that the replay takes only those, and its end can be told from a stall.
func (p *replayPart) rehearse(ctx context.Context) error {
	counted := triage.Counted{}
	p.wasRead = true
	o := p.options
	o.Refused = func(f triage.Refusal) {
		counted.Add(f.Message)
		p.job.preview.addRefused(f)
	}
	found, err := p.job.checker.Rehearse(ctx, p.job.session.Driver, p.source, o, func(m *broker.Stored) {
		counted.Add(m)
		p.see(m)
	})
	p.unknown.warn(p.Runtime, p.source)
	p.job.session.Coverage.RecordScan(p.from, found).Print(p.Runtime)
	p.options.Counted = counted
	p.goal = found.Moved
	p.expectedRefusals = found.Refused
	return err
}

// runDry is the count of a dry run, and also its end.
func (p *replayPart) runDry(ctx context.Context) error {
	session := p.job.session
	p.wasRead = true
	o := p.options
	o.Refused = func(f triage.Refusal) {
		p.onRefused(f)
		p.job.preview.addRefused(f)
	}
	outcome, err := p.job.checker.Rehearse(ctx, p.job.session.Driver, p.source, o, func(m *broker.Stored) {
		p.see(m)
		if p.JSON() {
			_ = p.EmitJSON(p.Hiding().Entry(m, triage.Detail{})) // the result line comes whatever becomes of this one
		}
	})
	p.copiesIn = p.job.checker.TakeOtherQueues()
	p.unknown.warn(p.Runtime, p.source)
	if p.unknown > 0 {
		p.warnOfSharedQueue(ctx, session.Catalog)
	}
	session.Coverage.RecordScan(p.from, outcome).Print(p.Runtime)
	outcome.Total += p.hidden
	p.goal = outcome.Moved
	if err == nil {
		err = p.accept(ctx)
	}
	refusal := p.job.checker.TakeRefusal()
	if refusal != "" {
		outcome.Refused += outcome.Moved
	}
	if refusal != "" || err != nil {
		outcome.Moved = 0
		p.goal = 0
	}
	p.outcome = outcome
	if err != nil {
		return err
	}
	p.resultPrinted = true
	if !p.JSON() {
		return nil
	}
	return p.EmitJSON(resultLine{Type: "result", Verb: p.pastVerb, From: p.from, DryRun: true, Refusal: refusal, Outcome: outcome, Kept: outcome.Total, Left: outcome.Left()})
}

// see counts a message that would be sent.
func (p *replayPart) see(m *broker.Stored) {
	p.warnOfEarlierEdit(m)
	if p.options.BelongsToQueue == nil {
		p.unknown.add(m)
	}
	to := triage.Source(m)
	if len(p.destinations) == 1 {
		to = p.destinations[0]
	}
	p.counts[to]++
	p.job.see(m, to)
}

// warnOfEarlierEdit warns once. Only a failure store could send the original.
func (v *replayPart) warnOfEarlierEdit(m *broker.Stored) {
	if what := m.Message.Headers[broker.HeaderEdited]; what != nil && !v.warnedOfEdit {
		v.warnedOfEdit = true
		v.Warnf("an earlier edit stays in the copies, because the broker has no originals: #%d has %.200q", m.Position+1, triage.Text(what))
	}
}

// warnOfSharedQueue is for --to-queue. The checker refuses mixed origins only if the messages name them.
func (v *replayPart) warnOfSharedQueue(ctx context.Context, catalog *queues.Catalog) {
	if !v.options.Force || v.isOurs {
		return
	}
	listed, _ := catalog.Listed(ctx, v.source.Queue)
	if len(listed.Sources) < 2 {
		return
	}
	others := slices.DeleteFunc(slices.Clone(listed.Sources), func(source string) bool { return source == v.options.Queue })
	v.Warnf("%s also gets the dead letters of %s. Those that do not say where they failed would go to %s too: pick yours with --filter",
		v.source.Queue, render.Printable(strings.Join(others, ", ")), v.options.Queue)
}

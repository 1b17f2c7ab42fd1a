package movecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayPart is the replay from one place.
type replayPart struct {
	moveRun
	job     *replayJob
	source  triage.Place
	hold    *contents.Hold // nil for any other place
	options triage.ReplayOptions

	isExtra      bool     // see [queuesession.Target]
	isOurs       bool     // a consumer of Holdfast has put the messages there
	destinations []string // the queues that get copies

	// The count sets these.
	isReady          bool // it may be sent
	wasRead          bool // otherwise goal is the queue's depth
	isEstimate       bool // and that is approximate
	goal             int
	counts           map[string]int // by destination
	unknown          unknownOriginCount
	expectedRefusals int

	copiesIn     map[string][]string // the queues that have other letters of the same originals, with their sources
	warnedOfEdit bool
}

func (j *replayJob) newPart(from string) *replayPart {
	p := &replayPart{job: j, options: j.options, counts: map[string]int{}}
	p.moveRun = moveRun{Runtime: j.Runtime, pastVerb: "replayed", from: from, replayID: j.options.ID, isPart: true}
	p.fansOut = j.options.Route == triage.RouteOrigin
	p.options.Limit = max(j.options.Limit-j.counted(), 0)
	j.parts = append(j.parts, p)
	return p
}

// countPlace adds the part for a parked or dead-letter queue.
func (j *replayJob) countPlace(ctx context.Context, at queuesession.Target) error {
	session := j.session
	p := j.newPart(at.Queue)
	p.isExtra = at.IsExtra
	err := p.resolveDestinations(ctx, at)
	if j.flags.confirmsOrigins(j.options.Named) {
		p.options.Named = j.search.claims.confirm(ctx, j.Runtime, at.Queue, p.destinations, j.flags.dryRun)
	}
	for _, to := range p.destinations {
		j.watcher.addQueues(ctx, session.Driver, at.Place, to)
		parked, _ := session.Driver.ParkedPlace(to)
		p.isOurs = parked == at.Queue
	}
	if len(p.destinations) > 0 {
		err = errors.Join(err, p.count(ctx))
	}
	j.watcher.allowsSideEffects = session.Reader.AllowsSideEffects
	if p.isReady {
		return err
	}
	err = p.ensureJSONResult(err)
	if at.IsExtra && err != nil && ctx.Err() == nil { // nobody has named it, so it must not stop the rest
		j.Warnf("this leaves out the dead letters in %s: %s", at.Queue, cmdutil.WordRefusals(err.Error()))
		session.Coverage.Incomplete = true
		return nil
	}
	return err
}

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
	p.guardNewLetters(ctx, depth)
	if dryRun {
		return p.runDry(ctx)
	}
	if p.mayGoByDepth(ctx, depth) {
		p.goal = queuesession.CapAtLimit(depth.Messages, p.options.Limit)
		p.isEstimate = depth.Approximate && (p.options.Limit == 0 || p.goal < p.options.Limit)
		defer p.showUnread()
	} else if err := p.rehearse(ctx); err != nil {
		return err
	}
	if p.unknown > 0 || !p.wasRead {
		p.warnOfSharedQueue(ctx, session.Catalog)
	}
	return p.accept(ctx)
}

// guardNewLetters is for the letters that a replay sends although nobody has named their destination or their queue: those
// without an origin in the queue's own dead-letter queue, and those of a further place. If such a letter looks like a
// wrapper, a person must have seen the warning. Beside a failure store, its rule for secrets holds, too.
func (p *replayPart) guardNewLetters(ctx context.Context, depth broker.Depth) {
	mayBeSent := func(m *broker.Stored) bool { return !moves.MayBeWrapper(m) || p.job.asks() && p.wasRead }
	p.options.Veto = func(m *broker.Stored, _ broker.Action) (string, error) {
		switch {
		case p.job.stored != nil && moves.IsSecret(p.job.stored.secrets, m):
			return queues.Secret.Refusef(sensitive.Refusal), nil
		case p.isExtra && !mayBeSent(m):
			return queues.UnclearPayload.Refusef("its body looks like a wrapper around the message"), nil
		}
		return "", nil
	}
	isNamed := p.options.Queue != "" && !p.options.Force && len(p.source.Also) == 0 && p.options.Route == triage.RouteQueue
	if !isNamed || p.isOurs || depth.Empty() || !p.job.session.Queues.IsOwnDeadLetterQueue(ctx, p.from, p.options.Queue, depth) {
		return
	}
	p.source.ByTopic = strings.Contains(p.options.Queue, "/") // no other group can have left a letter that names only the topic
	p.options.BelongsToQueue = func(m *broker.Stored) bool {
		if mayBeSent(m) {
			return true
		}
		p.job.preview.refuseWrapper()
		return false
	}
}

// mayGoByDepth reports whether the replay needs no scan to count its messages.
func (p *replayPart) mayGoByDepth(ctx context.Context, depth broker.Depth) bool {
	o := p.options
	checker := p.job.checker
	unfiltered := o.Select.Empty() && len(o.RefuseKeys) == 0 && checker.Change == nil
	switch {
	case o.Route != triage.RouteQueue, checker.MayHaveLostPlaces(ctx, p.from, o.Queue):
		return false
	case o.Force && depth.Charge == "" && !p.isOurs: // their origins may differ
		return false
	case isWorthPreview(p.job.session, p.from, depth):
		return false
	case depth.Approximate: // each scan is paid for, so only a question is worth one
		return (!p.job.asks() || unfiltered && depth.Messages > 0) && (!o.Force || p.source.Of == "")
	}
	return unfiltered && p.source.Of == ""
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

// accept checks the part as a whole, together with the parts before it.
func (p *replayPart) accept(ctx context.Context) error {
	if p.goal > 0 {
		if err := queues.CheckRemoval(ctx, p.job.checker.Driver, p.from); err != nil {
			return err
		}
	}
	if err := p.expect(ctx, p.job.expected); err != nil {
		return err
	}
	for _, queue := range p.destinations {
		p.job.expected[queue] += p.countFor(queue)
	}
	p.isReady = true
	return nil
}

// expect asks the checker about each destination, which gets so many copies before those of this part.
func (p *replayPart) expect(ctx context.Context, before map[string]int) error {
	for _, queue := range p.destinations {
		if n := p.countFor(queue); n > 0 {
			if err := p.job.checker.Expect(ctx, queue, queuesession.CapAtLimit(before[queue]+n, p.job.options.Limit)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *replayPart) countFor(destination string) int {
	if len(p.destinations) == 1 {
		return p.goal
	}
	return p.counts[destination]
}

func (p *replayPart) send(ctx context.Context) error {
	p.options.Bounds = p.withProgress(p.options.Bounds, p.goal)
	outcome, removed, err := p.job.checker.Replay(ctx, p.job.session.Driver, p.source, p.options)
	p.progress.Clear()
	p.job.noteRemovedCopies(p, removed)
	expired := max(outcome.Refused-p.expectedRefusals, 0) // since they were counted: they are not gone
	addMissingAsGone(&outcome, p.options.Bounds, p.goal-expired, err)
	return p.finish(outcome, err)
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

// resolveDestinations finds the queues that get copies. It leaves out those of which it returns an error.
func (p *replayPart) resolveDestinations(ctx context.Context, at queuesession.Target) (err error) {
	wanted := at.Sources
	if p.options.Force {
		wanted = []string{p.options.Queue}
	}
	for _, q := range wanted {
		failed := p.checkTarget(ctx, q)
		err = errors.Join(err, failed)
		if failed == nil {
			p.destinations = append(p.destinations, q)
		}
	}
	if len(p.destinations) == 1 && len(p.options.Named) > 0 { // a queue that we have found confirms nothing
		p.options.Queue = p.destinations[0]
	}
	if len(p.destinations) > 0 && !p.options.Force {
		at = at.WithSources(slices.Clone(p.destinations))
	}
	p.source = at.Place
	return err
}

// checkTarget fails before anything moved when the target is not there.
func (p *replayPart) checkTarget(ctx context.Context, queue string) error {
	if p.options.Route == triage.RouteOrigin { // another queue may have taken its place
		return nil
	}
	if p.from == queue {
		return cmdutil.Usagef("%s is where the messages are: name another queue to replay them to", queue)
	}
	if _, err := broker.DescribeQueue(ctx, p.job.session.Driver, queue); err != nil && !errors.Is(err, broker.ErrUnsupported) { // some brokers cannot count; the first copy tells then
		if errors.Is(err, broker.ErrMissing) {
			err = fmt.Errorf("%w\nchoose the queue that the service reads with --to-queue", err)
		}
		return fmt.Errorf("the target %s: %w", queue, err)
	}
	return nil
}

// noteRemovedCopies reports the letters that have left with the copy of another. A later part no longer finds them.
func (j *replayJob) noteRemovedCopies(sent *replayPart, removed map[string]int) {
	noteRemovedCopies(j.Runtime, removed)
	for _, p := range j.parts {
		if n := removed[p.from]; n > 0 && p != sent && !p.resultPrinted {
			p.goal = max(p.goal-n, 0)
			p.options.Window = 0
		}
	}
}

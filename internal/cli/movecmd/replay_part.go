package movecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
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

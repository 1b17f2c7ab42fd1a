package movecmd

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// delayPollInterval is well below the ten seconds of the shortest delay in the manual's recipe.
const delayPollInterval = 2 * time.Second

// delayWatch counts the messages in the delay queues of services without Holdfast on RabbitMQ. If a replayed copy fails
// again, such a service retries it through those queues, and for minutes nothing else shows that the fix has not
// worked. Other messages enter them too, so a rising count is only worth a warning.
type delayWatch struct {
	runtime *cmdutil.Runtime
	catalog *queues.Catalog
	sources []string
	watched []delayCount

	// longestRetries is the largest sum of the delays of one source.
	longestRetries time.Duration

	polledAt  time.Time
	hasWarned bool
}

// delayCount is the latest count of one delay queue.
type delayCount struct {
	queue, source string
	messages      int
}

// add takes the first count of the delay queues of source. Call it before any copy is sent.
func (w *delayWatch) add(ctx context.Context, source string) {
	isRabbitMQ := w.catalog.Topology != nil
	if !isRabbitMQ || source == "" || slices.Contains(w.sources, source) {
		return
	}
	w.sources = append(w.sources, source)
	var retries time.Duration
	for _, q := range w.catalog.Of(ctx, source).Queues {
		if q.Role != queues.RoleRetry || q.Evidence == queues.EvidenceOurs { // A Holdfast consumer reports its retries itself.
			continue
		}
		retries += q.RetryDelay
		if depth, err := w.catalog.Driver.Depth(ctx, q.Name); err == nil {
			w.watched = append(w.watched, delayCount{queue: q.Name, source: source, messages: depth.Messages})
		}
	}
	w.longestRetries = max(w.longestRetries, retries)
}

// poll counts again. It returns the first queue that has grown since its last count, and by how much, or else 0.
func (w *delayWatch) poll(ctx context.Context) (grown delayCount, by int) {
	for i, last := range w.watched {
		depth, err := w.catalog.Driver.Depth(ctx, last.queue)
		if err != nil { // Without a count, the user only misses a warning.
			continue
		}
		w.watched[i].messages = depth.Messages
		if depth.Messages > last.messages {
			return w.watched[i], depth.Messages - last.messages
		}
	}
	return delayCount{}, 0
}

// warnIfDue polls if delayPollInterval has passed, so a faster loop may call it. It warns at most once.
func (w *delayWatch) warnIfDue(ctx context.Context) {
	if w.hasWarned || time.Since(w.polledAt) < delayPollInterval {
		return
	}
	w.polledAt = time.Now()
	w.hasWarned = w.warnIfGrown(ctx)
}

// warnIfGrown polls once, and warns if a delay queue has grown.
func (w *delayWatch) warnIfGrown(ctx context.Context) (warned bool) {
	grown, by := w.poll(ctx)
	if by == 0 {
		return false
	}
	w.runtime.Warnf("%s entered the delay queue %s, so copies may have failed again. A count cannot tell them from other messages: the service's log can",
		textfmt.Count(by, "message"), grown.queue)
	if w.runtime.BrokerURL == "" { // The command would have to repeat --broker, which may have a password.
		w.runtime.Notef("  to count them:   %s", queuesession.SuggestedCommand(w.runtime, "parked", queuesession.Flags{}, grown.source))
	}
	return true
}

// watchForDelays looks for copies that the service retries through its own delay queues. Call end after the wait.
func (w *replayWatcher) watchForDelays(ctx context.Context) (end func()) {
	return watchUntilWarned(ctx, delayPollInterval, func(ctx context.Context) bool {
		if allHaveResults := w.Ends()[triage.EndUnknown] == 0; allHaveResults {
			return false
		}
		return w.delays.warnIfGrown(ctx)
	})
}

// watchDelaysOfPlan lets the plan of a replay with --wait watch the delay queues of its sources. It changes request.
func watchDelaysOfPlan(ctx context.Context, session *queuesession.Session, request *planRequest) *delayWatch {
	w := &delayWatch{runtime: session.Runtime, catalog: session.Catalog}
	if request.action.Wait > 0 && session.Broker.Store != nil {
		for _, source := range request.sources {
			w.add(ctx, source)
		}
		request.action.WhileWaiting = w.warnIfDue
	}
	return w
}

// warnAfterPlan counts once more if the wait for a plan has ended without a result, so that a short wait gets its
// warning too. planErr is the error of that plan.
func (w *delayWatch) warnAfterPlan(ctx context.Context, planErr error) {
	if cmdutil.ExitCode(planErr) == cmdutil.ExitNoNews && !w.hasWarned {
		w.warnIfGrown(ctx)
	}
}

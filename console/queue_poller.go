package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// Pages show each source queue's backlog, consumers and held messages, which only its broker knows. A broker that hangs
// must not hold up a page, so the poller asks in the background, and pages use its last result. It has no timer: a
// request, or an open page's stream of changes, starts a poll if one is due. Start with [queuePoller.queues].

const (
	pollInterval = 5 * time.Second
	pollTimeout  = 10 * time.Second

	// billedPollInterval is for SQS, which bills each request.
	billedPollInterval = 2 * pollInterval

	// pollWait is how long a page waits for a poll if the last one is outdated.
	pollWait = 300 * time.Millisecond

	// pollStaleAge is the age at which a broker's numbers count as old. They only reach it if no page was open.
	pollStaleAge = 2 * pollTimeout

	// maxUnconfiguredQueues bounds the queues that are polled because failed messages name them. A producer can make
	// such names up.
	maxUnconfiguredQueues = 200

	// maxPolledQueues bounds the queues of one broker that are polled. For its other queues, pages show the numbers
	// that holdfast serve has stored.
	maxPolledQueues = 2 * maxUnconfiguredQueues
)

// queuePoller asks the brokers about their queues, while pages are requested. It is safe for concurrent use.
type queuePoller struct {
	counters sync.Map // a broker's name to its *contents.Counter, which counts held messages
	withHeld sync.Map // the set of queueKeys whose state has held messages; see noteHolding

	store        *failures.Store
	brokers      []Broker
	fallbackLook func() Look // Config.Look, which is used if no broker has a Look of its own
	temporary    bool        // the console has no lasting store: see [console.isTemporary]

	mu     sync.Mutex               // guards the rest
	latest map[queueKey]queueStatus // the last poll's result; never changed, only replaced

	// withFailures is the set of queues that have failed messages in the store, as pages have last seen them.
	withFailures   map[queueKey]bool
	startedAt      time.Time     // of the last poll; zero after invalidate
	planEndedAt    time.Time     // the latest end of a plan that a page has seen, by the store's clock
	staleRefreshes int           // how often old numbers were replaced; makes a page that warns of them refresh
	running        chan struct{} // closed when the running poll ends; nil if none runs
}

// queues returns the queues of scopedStore, those with the most failed messages first. backlogs are that store's counts
// of its failed messages.
func (p *queuePoller) queues(backlogs []failures.Backlog, scopedStore *failures.Store) []queueStatus {
	p.trackQueuesWithFailures(backlogs, scopedStore)
	return p.merge(p.pollIfDue(pollWait), backlogs, scopedStore)
}

// pollIfDue returns the result of the last poll, and starts a new one if that is due. If the last is more than two
// intervals old, it waits up to maxWait for the new one.
func (p *queuePoller) pollIfDue(maxWait time.Duration) map[queueKey]queueStatus {
	p.mu.Lock()
	age := time.Since(p.startedAt)
	if age > pollInterval && p.running == nil && len(p.brokers) > 0 {
		reusable := p.latest
		if p.startedAt.IsZero() { // after invalidate, even a broker that bills is asked again
			reusable = nil
		}
		p.startedAt = time.Now()
		p.running = make(chan struct{})
		go p.poll(maps.Clone(p.withFailures), reusable)
	}
	running := p.running
	p.mu.Unlock()
	if age > 2*pollInterval && running != nil {
		select {
		case <-running:
		case <-time.After(maxWait):
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.latest
}

// poll asks all brokers, about four queues of each at a time, and then replaces p.latest. Where a broker bills each
// request, it takes a recent answer from reusable instead.
func (p *queuePoller) poll(withFailures map[queueKey]bool, reusable map[queueKey]queueStatus) {
	ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
	defer cancel()
	loadStatus := sync.OnceValues(func() (failures.Status, error) { return p.store.Status(ctx) })
	var polls sync.WaitGroup
	var mu sync.Mutex
	results := map[queueKey]queueStatus{}
	for _, b := range p.brokers {
		const queuesAtOnce = 4
		semaphore := make(chan struct{}, queuesAtOnce)
		sources := b.sources()
		holds := p.newHoldPoll(&b, errorLineFunc(ctx, loadStatus, b.Driver))
		for _, name := range p.queuesToPoll(b.Name, sources, withFailures) {
			polls.Go(func() {
				semaphore <- struct{}{}
				q := reusable[queueKey{b.Name, name}]
				if !q.billed || time.Since(q.AnsweredAt) > billedPollInterval {
					q = b.pollQueue(ctx, name, slices.Contains(sources, name), holds)
				}
				<-semaphore
				mu.Lock()
				defer mu.Unlock()
				results[queueKey{b.Name, name}] = q
			})
		}
	}
	polls.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.running)
	replacesStaleNumbers := staleWarnings(slices.Collect(maps.Values(p.latest))) != nil
	if replacesStaleNumbers {
		p.staleRefreshes++
	}
	p.latest = results
	p.running = nil
}

// queuesToPoll returns a broker's source queues, and its other queues that have failed messages. If those are too many,
// it prefers the queues with held messages, and then those with failed ones.
func (p *queuePoller) queuesToPoll(brokerName string, sources []string, withFailures map[queueKey]bool) []string {
	names := slices.Clone(sources)
	for key := range withFailures {
		if key.broker == brokerName && !slices.Contains(sources, key.name) {
			names = append(names, key.name)
		}
	}
	priority := func(name string) int {
		key := queueKey{brokerName, name}
		_, hasHeld := p.withHeld.Load(key)
		switch {
		case hasHeld:
			return 0
		case withFailures[key]:
			return 1
		}
		return 2
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(priority(a)-priority(b), cmp.Compare(a, b)) })
	return names[:min(len(names), maxPolledQueues)]
}

// pollQueue asks the broker about one queue. isKnownSource says that the queue is one of [Broker.sources], and not only
// named by a failed message. Only then does it ask about held messages.
func (b *Broker) pollQueue(ctx context.Context, name string, isKnownSource bool, holds holdPoll) queueStatus {
	q := unknownQueue(queueKey{b.Name, name})
	q.isKnownSource = isKnownSource
	depth, err := b.Driver.Depth(ctx, name)
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.troubleKind = incident.TroubleOf(err)
	q.billed = depth.Approximate && depth.Blind // SQS gives approximate counts, and reports no consumers
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		q.Trouble = err.Error()
	} else if isKnownSource {
		q.Hold = holds.ask(ctx, name)
	}
	q.AnsweredAt = time.Now()
	return q
}

// errorLineFunc returns a function that gives a held message's error in one line, as every user may see it. That needs
// the store's rules for hidden values and for secret messages, which it loads only when it is called. If they cannot be
// loaded, it returns no text.
func errorLineFunc(ctx context.Context, loadStatus func() (failures.Status, error), driver any) func(*broker.Stored) string {
	return func(m *broker.Stored) string {
		status, err := loadStatus()
		if err != nil {
			return ""
		}
		secrets, err := sensitive.Parse(status.Policy.SensitiveKeys)
		if err != nil || moves.RuleCovers(secretnames.Widen(ctx, secrets, driver), m) {
			return sensitive.HiddenError
		}
		return maskForDisplay(&status, m).Line(triage.Failure(m))
	}
}

// trackQueuesWithFailures remembers which queues have failed messages, so that a poll need not ask the database for
// them. backlogs cover only the queues of scopedStore, so it replaces only those.
func (p *queuePoller) trackQueuesWithFailures(backlogs []failures.Backlog, scopedStore *failures.Store) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.withFailures, func(key queueKey, _ bool) bool {
		return scopedStore.HasSource(failures.Source{Broker: key.broker, Queue: key.name})
	})
	for _, b := range backlogs {
		if b.Queue != "" && len(p.withFailures) < maxUnconfiguredQueues {
			p.withFailures[queueKey{b.Broker, b.Queue}] = true
		}
	}
}

// noteHolding remembers whether a queue's state has held messages. Such a queue is polled first, and can be resumed.
func (p *queuePoller) noteHolding(s *queuestate.Status) {
	key := queueKey{s.Broker, s.Queue}
	if s.Held > 0 || s.HeldAfterLastAttempt() > 0 {
		p.withHeld.Store(key, true)
	} else {
		p.withHeld.Delete(key)
	}
}

// invalidate makes the next page start a new poll, which also reads its samples of held messages again. Call it after
// messages were moved.
func (p *queuePoller) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.startedAt = time.Time{}
	for _, counter := range p.counters.Range {
		counter.(*contents.Counter).Holds.ForgetSamples()
	}
}

// recordPlanEnd remembers when a plan has ended. It returns true if the plan has ended later than any that it has seen
// before.
func (p *queuePoller) recordPlanEnd(plan *failures.Plan) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !plan.Stage.Final() || !plan.ChangedAt.After(p.planEndedAt) {
		return false
	}
	p.planEndedAt = plan.ChangedAt
	return true
}

// changeSummary returns a text that changes when pages should refresh: see [changeNotifier]. It leaves out the backlog,
// which changes all the time in a queue that is well. It starts a poll if one is due, and does not wait for it.
func (p *queuePoller) changeSummary() string {
	var b strings.Builder
	for _, q := range p.merge(p.pollIfDue(0), nil, p.store) {
		failedInHold := int64(queues.Uncounted)
		if q.Hold.failed != nil {
			failedInHold = q.Hold.failed.Failed
		}
		fmt.Fprintln(&b, q.Name, q.Consumers, q.stalled(), q.Releases, q.Trouble == "", q.Hold.Held, q.Hold.Lap, failedInHold)
	}
	fmt.Fprintln(&b, p.countFindings(), p.untaken(p.store).Messages)
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprint(b.String(), p.staleRefreshes)
}

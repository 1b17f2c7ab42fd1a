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
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueStatus is a source queue, as the store, its broker and the doctor know it.
type queueStatus struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`

	// Failed is the number of its failed messages, wherever they lie.
	queues.FailedCount

	// Waiting is how many of its failed messages are in the store.
	Waiting int64     `json:"waiting"`
	Oldest  time.Time `json:"oldest,omitzero"`
	Undated bool      `json:"undated,omitempty"`

	// Consumers and Ready are -1 if they are not known. Releases are those of the consumers, if all of them name one.
	Consumers int64    `json:"consumers"`
	Ready     int64    `json:"ready"`
	Releases  []string `json:"releases,omitempty"`
	Trouble   string   `json:"trouble,omitempty"`

	// BrakedBy is the group of the failure for which the brake has paused its consumer.
	BrakedBy string `json:"braked_by,omitempty"`

	Hold     holdStatus       `json:"hold,omitzero"`
	Findings []doctor.Finding `json:"findings,omitempty"`

	// AnsweredAt is when the broker gave its numbers. That may be long ago, since it is only asked while a page is
	// open.
	AnsweredAt time.Time `json:"answered_at,omitzero"`

	// Status is nil for a name that is no queue, such as that of a topic.
	Status *queuestate.Status `json:"status,omitempty"`

	releasesAt time.Time // for Releases
	trouble    incident.Trouble
	configured bool
	billed     bool // its broker is SQS

	incidents []incident.Incident // those beside its state that are due
	newGroup  string              // the title of a group that is new, back or growing
}

// stalled reports whether the queue has messages and no consumer, unless it is paused.
func (q queueStatus) stalled() bool {
	return q.asIncidentQueue().Stalled() && (q.Status == nil || q.Status.State != queuestate.Paused)
}

// staleWarnings warns if a page has not waited for the brokers, and shows what they said long ago.
func staleWarnings(queues []queueStatus) []string {
	for i := range queues {
		if at := queues[i].AnsweredAt; !at.IsZero() && time.Since(at) > pollStaleAge {
			return []string{"the brokers' numbers are " + advice.FormatDuration(time.Since(at)) + " old, so outages and paused consumers may be missing: reload in a moment"}
		}
	}
	return nil
}

type queueKey struct{ broker, name string }

const (
	pollInterval = 5 * time.Second
	pollTimeout  = 10 * time.Second

	// billedPollInterval is for SQS, which bills each request.
	billedPollInterval = 2 * pollInterval

	// pollWait is how long a page waits if the last poll is outdated. A broker that hangs must not hold up the
	// console.
	pollWait = 300 * time.Millisecond

	// pollStaleAge is an age that a poll only reaches if no page was open.
	pollStaleAge = 2 * pollTimeout

	// maxUnconfiguredQueues bounds the queues that are not configured: producers can make their names up.
	maxUnconfiguredQueues = 200

	// maxPolledQueues bounds the questions to one broker. Its other queues have the numbers that a server has stored.
	maxPolledQueues = 2 * maxUnconfiguredQueues
)

// queuePoller polls the brokers for the state of their queues, but only while pages are requested.
type queuePoller struct {
	counters sync.Map // of *contents.Counter, by broker
	holding  sync.Map // has the queueKey of each queue whose stored state has held messages

	store      *failures.Store
	brokers    []Broker
	doctorPoll func() Look
	temporary  bool // as in holdfast console

	mu             sync.Mutex
	latest         map[queueKey]queueStatus // never changed, only replaced
	failing        map[queueKey]bool        // the queues with failures, as pages have last seen them
	startedAt      time.Time
	planEndedAt    time.Time     // the last end that a page has seen, by the store's clock
	staleRefreshes int           // how often outdated numbers were replaced
	running        chan struct{} // nil unless one runs
}

// current starts a poll if one is due, and returns the last one.
func (p *queuePoller) current(maxWait time.Duration) map[queueKey]queueStatus {
	p.mu.Lock()
	age := time.Since(p.startedAt)
	if age > pollInterval && p.running == nil && len(p.brokers) > 0 {
		reusable := p.latest
		if p.startedAt.IsZero() {
			reusable = nil
		}
		p.startedAt = time.Now()
		p.running = make(chan struct{})
		go p.poll(maps.Clone(p.failing), reusable)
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

// trackFailingQueues keeps the queues that have failures in a scoped store, so that a poll need not ask the database.
func (p *queuePoller) trackFailingQueues(backlogs []failures.Backlog, part *failures.Store) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.failing, func(at queueKey, _ bool) bool {
		return part.HasSource(failures.Source{Broker: at.broker, Queue: at.name})
	})
	for _, b := range backlogs {
		if b.Queue != "" && len(p.failing) < maxUnconfiguredQueues {
			p.failing[queueKey{b.Broker, b.Queue}] = true
		}
	}
}

// invalidate makes the next page ask again.
func (p *queuePoller) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.startedAt = time.Time{}
	for _, counter := range p.counters.Range {
		counter.(*contents.Counter).Holds.ForgetSamples()
	}
}

// recordPlanEnd reports whether no page has seen the end of that plan before.
func (p *queuePoller) recordPlanEnd(plan *failures.Plan) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !plan.Stage.Final() || !plan.ChangedAt.After(p.planEndedAt) {
		return false
	}
	p.planEndedAt = plan.ChangedAt
	return true
}

func (p *queuePoller) poll(failing map[queueKey]bool, reusable map[queueKey]queueStatus) {
	ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
	defer cancel()
	loadStatus := sync.OnceValues(func() (failures.Status, error) { return p.store.Status(ctx) })
	var polls sync.WaitGroup
	var mu sync.Mutex
	seen := map[queueKey]queueStatus{}
	for _, b := range p.brokers {
		semaphore := make(chan struct{}, 4)
		sources := b.sources()
		holds := p.newHoldPoll(&b, errorLines(ctx, loadStatus, b.Driver))
		for _, name := range p.queuesToPoll(b.Name, sources, failing) {
			polls.Go(func() {
				semaphore <- struct{}{}
				q := reusable[queueKey{b.Name, name}]
				if !q.billed || time.Since(q.AnsweredAt) > billedPollInterval {
					q = b.pollQueue(ctx, name, slices.Contains(sources, name), holds)
				}
				<-semaphore
				mu.Lock()
				defer mu.Unlock()
				seen[queueKey{b.Name, name}] = q
			})
		}
	}
	polls.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.running)
	if staleWarnings(slices.Collect(maps.Values(p.latest))) != nil {
		p.staleRefreshes++
	}
	p.latest = seen
	p.running = nil
}

// errorLines asks for the store's rules only if a message is held. Without them it gives no error.
func errorLines(ctx context.Context, loadStatus func() (failures.Status, error), driver any) func(*broker.Stored) string {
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

// queuesToPoll returns the configured queues, and others that have failures. Of too many, it prefers those with held or failed messages.
func (p *queuePoller) queuesToPoll(brokerName string, sources []string, failing map[queueKey]bool) []string {
	names := slices.Clone(sources)
	for at := range failing {
		if at.broker == brokerName && !slices.Contains(sources, at.name) {
			names = append(names, at.name)
		}
	}
	priority := func(name string) int {
		at := queueKey{brokerName, name}
		switch _, holds := p.holding.Load(at); {
		case holds:
			return 0
		case failing[at]:
			return 1
		}
		return 2
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(priority(a)-priority(b), cmp.Compare(a, b)) })
	return names[:min(len(names), maxPolledQueues)]
}

func (p *queuePoller) noteHolding(s *queuestate.Status) {
	if at := (queueKey{s.Broker, s.Queue}); s.Held > 0 || s.HeldAfterLastAttempt() > 0 {
		p.holding.Store(at, true)
	} else {
		p.holding.Delete(at)
	}
}

func unknownQueue(at queueKey) queueStatus {
	return queueStatus{Broker: at.broker, Name: at.name, Consumers: -1, Ready: -1}
}

func (b *Broker) pollQueue(ctx context.Context, name string, configured bool, holds holdPoll) queueStatus {
	q := unknownQueue(queueKey{b.Name, name})
	q.configured = configured
	depth, err := b.Driver.Depth(ctx, name)
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.trouble = incident.TroubleOf(err)
	q.billed = depth.Approximate && depth.Blind
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		q.Trouble = err.Error()
	} else if configured {
		q.Hold = holds.ask(ctx, name)
	}
	q.AnsweredAt = time.Now()
	return q
}

// digest changes when a page would. It leaves out the backlog, which changes all the time in a queue that is well.
func (p *queuePoller) digest() string {
	var b strings.Builder
	for _, q := range p.merge(p.current(0), nil, p.store) {
		fmt.Fprintln(&b, q.Name, q.Consumers, q.stalled(), q.Releases, q.Trouble == "", q.Hold.Held, q.Hold.Lap, cmp.Or(q.Hold.failed, &queues.FailedCount{Failed: queues.Uncounted}).Failed)
	}
	fmt.Fprintln(&b, p.countFindings(), p.untaken(p.store).Messages)
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprint(b.String(), p.staleRefreshes)
}

// queues returns those of a scoped store, the most troubled first.
func (p *queuePoller) queues(backlogs []failures.Backlog, part *failures.Store) []queueStatus {
	p.trackFailingQueues(backlogs, part)
	return p.merge(p.current(pollWait), backlogs, part)
}

func (p *queuePoller) merge(seen map[queueKey]queueStatus, backlogs []failures.Backlog, part *failures.Store) []queueStatus {
	all := map[queueKey]queueStatus{}
	for _, b := range p.brokers {
		for _, name := range b.sources() {
			q := unknownQueue(queueKey{b.Name, name})
			q.configured = true
			all[queueKey{b.Name, name}] = q
		}
	}
	maps.Copy(all, seen)
	for _, b := range backlogs {
		at := queueKey{b.Broker, b.Queue}
		q, there := all[at]
		if !there {
			q = unknownQueue(at)
		}
		q.Waiting += b.Waiting
		q.Failed = q.Waiting
		if q.Oldest.IsZero() || b.Oldest.Before(q.Oldest) {
			q.Undated = b.Undated
			q.Oldest = b.Oldest
		}
		all[at] = q
	}
	doctorPolls, list := p.doctorPolls(), []queueStatus{}
	for _, q := range all {
		if part.HasSource(failures.Source{Broker: q.Broker, Queue: q.Name}) {
			for _, l := range doctorPolls {
				q = l.annotateQueue(q, part.Whole())
			}
			list = append(list, q)
		}
	}
	slices.SortFunc(list, func(a, b queueStatus) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Hold.Held, a.Hold.Held), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	})
	return list
}

// annotateQueue adds what the doctor knows about a queue. Findings may name other queues, so only those who see all get them.
func (l Look) annotateQueue(q queueStatus, seesAll bool) queueStatus {
	if l.Facts == nil || l.Broker != q.Broker {
		return q
	}
	if seesAll {
		q.Findings = findings.About(l.Report, l.VHost, q.Name)
	}
	if l.Facts.RabbitMQ != nil && l.Err == nil {
		l.addConsumers(&q)
	}
	return q
}

func (l Look) addConsumers(q *queueStatus) {
	q.releasesAt = l.Facts.RabbitMQ.AskedAt
	for i := range l.Facts.RabbitMQ.Consumers {
		c := &l.Facts.RabbitMQ.Consumers[i]
		if c.Queue != q.Name || c.VHost != l.VHost {
			continue
		}
		q.Releases = append(q.Releases, advice.KnownRelease(c.Release))
		if c.Hold > 0 && !q.Hold.lapStartedAt.IsZero() {
			q.Hold.Returns = q.Hold.lapStartedAt.Add(c.Hold)
		}
	}
	slices.Sort(q.Releases)
	q.Releases = slices.Compact(q.Releases)
	if slices.Contains(q.Releases, "") || q.Consumers == 0 {
		q.Releases = nil
	}
}

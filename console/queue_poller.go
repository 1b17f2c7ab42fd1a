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
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/topology"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueStatus is a source queue, as the store, its broker and the doctor know it.
type queueStatus struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`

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

	incidents []incident.Incident // those beside its state that are due
	newGroup  string              // the title of a group that is new, back or growing
}

// stalled reports whether the queue has messages and no consumer, unless it is paused.
func (q queueStatus) stalled() bool {
	return q.numbers().Stalled() && (q.Status == nil || q.Status.State != queuestate.Paused)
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

// holdStatus is the messages of a queue that wait for the end of an outage. All but Held and Charge describe one of the oldest.
type holdStatus struct {
	Held    int64     `json:"held"`
	Error   string    `json:"error,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Lap     int       `json:"lap,omitempty"`
	Returns time.Time `json:"returns,omitzero"`
	Charge  string    `json:"charge,omitempty"` // as in [broker.Depth]

	// Refused is how many of Held wait for a turn in a delay queue, from which nobody can resume them.
	Refused int64 `json:"refused,omitempty"`

	lapStartedAt time.Time // this lap
	counted      bool      // the broker has answered
	isGuess      bool      // they may all be ordinary retries
}

// IsZero keeps an empty hold out of the API.
func (h holdStatus) IsZero() bool { return h.Held == 0 }

type queueKey struct{ broker, name string }

const (
	pollInterval = 5 * time.Second
	pollTimeout  = 10 * time.Second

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
	refusedFinders sync.Map // of *refused.Finder, by broker
	holding        sync.Map // has the queueKey of each queue whose stored state has held messages

	store        *failures.Store
	brokers      []Broker
	doctorResult func() Look

	// holdQueueMu keeps browsing a hold queue apart from resuming it. Each would miss the other's unacknowledged
	// messages.
	holdQueueMu sync.Mutex

	mu             sync.Mutex
	latest         map[queueKey]queueStatus // never changed, only replaced
	failing        map[queueKey]bool        // the queues with failures, as pages have last seen them
	startedAt      time.Time
	staleRefreshes int           // how often outdated numbers were replaced
	running        chan struct{} // nil unless one runs
}

// current starts a poll if one is due, and returns the last one.
func (p *queuePoller) current(maxWait time.Duration) map[queueKey]queueStatus {
	p.mu.Lock()
	age := time.Since(p.startedAt)
	if age > pollInterval && p.running == nil && len(p.brokers) > 0 {
		p.startedAt = time.Now()
		p.running = make(chan struct{})
		go p.poll(maps.Clone(p.failing))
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
}

func (p *queuePoller) poll(failing map[queueKey]bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
	defer cancel()
	mayBrowse := p.holdQueueMu.TryLock()
	if mayBrowse {
		defer p.holdQueueMu.Unlock()
	}
	errorLine := p.errorLines(ctx)
	var polls sync.WaitGroup
	var mu sync.Mutex
	seen := map[queueKey]queueStatus{}
	for _, b := range p.brokers {
		semaphore := make(chan struct{}, 4)
		sources := b.sources()
		listed := b.listedQueues()
		for _, name := range p.queuesToPoll(b.Name, sources, failing) {
			polls.Go(func() {
				semaphore <- struct{}{}
				q := b.pollQueue(ctx, name)
				q.configured = slices.Contains(sources, name)
				if q.configured && q.Trouble == "" {
					_, holds := p.holding.Load(queueKey{b.Name, name})
					q.Hold = b.pollHoldQueue(ctx, b.Driver.HoldPlace(name), mayBrowse, holds, errorLine)
				}
				if q.Hold.counted {
					found, err := p.refusedFinder(b.Name).Find(ctx, b.Driver, name, listed)
					q.Hold.addRefused(found, err, errorLine)
				}
				q.AnsweredAt = time.Now()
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
func (p *queuePoller) errorLines(ctx context.Context) func(*broker.Stored) string {
	loadStatus := sync.OnceValues(func() (failures.Status, error) { return p.store.Status(ctx) })
	return func(m *broker.Stored) string {
		status, err := loadStatus()
		if err != nil {
			return ""
		}
		return withoutHidden(&status, m).Line(triage.Failure(m))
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
	if at := (queueKey{s.Broker, s.Queue}); s.Held > 0 {
		p.holding.Store(at, true)
	} else {
		p.holding.Delete(at)
	}
}

func unknownQueue(at queueKey) queueStatus {
	return queueStatus{Broker: at.broker, Name: at.name, Consumers: -1, Ready: -1}
}

func (b *Broker) pollQueue(ctx context.Context, name string) queueStatus {
	q := unknownQueue(queueKey{b.Name, name})
	depth, err := b.Driver.Depth(ctx, name)
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.trouble = incident.TroubleOf(err)
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		q.Trouble = err.Error()
	}
	return q
}

// pollHoldQueue browses one message, if that has no side effects. mayHaveMore says that it had messages a moment ago,
// which a consumer or a look may have now.
func (b *Broker) pollHoldQueue(ctx context.Context, queue string, mayBrowse, mayHaveMore bool, errorLine func(*broker.Stored) string) holdStatus {
	hold, err := readcost.Inspect(ctx, b.Driver, queue)
	if err != nil {
		return holdStatus{}
	}
	h := holdStatus{Held: int64(hold.Messages), counted: true}
	if mayHaveMore {
		hidden, _ := hold.Hidden(ctx, time.Time{})
		h.Held += int64(hidden)
	}
	if h.Held == 0 {
		return h
	}
	if cost := hold.Cost(ctx, readcost.OwnQueue); cost.Level == readcost.Costs {
		h.Charge = cost.Warning()
	}
	if mayBrowse && hold.AllowsSample(ctx) {
		_, _ = triage.List(ctx, b.Driver, triage.Place{Queue: queue}, triage.ListOptions{Look: 1}, func(m *broker.Stored) error { // the number has to do
			if c := m.Capture; c != nil {
				h.Error, h.Since, h.Lap, h.lapStartedAt = short(512, errorLine(m)), heldSince(m), c.Lap, c.FailedAt
			}
			return nil
		})
	}
	return h
}

// heldSince is zero if it is not known. The first failure of a replayed message lies before its replay, so it says nothing about an outage.
func heldSince(m *broker.Stored) time.Time {
	switch {
	case triage.ReplayID(m) == "":
		return m.Capture.FirstFailedAt
	case m.Capture.Lap <= 1:
		return m.Capture.FailedAt
	}
	return time.Time{}
}

// digest changes when a page would. It leaves out the backlog, which changes all the time in a queue that is well.
func (p *queuePoller) digest() string {
	var b strings.Builder
	for _, q := range p.merge(p.current(0), nil, p.store) {
		fmt.Fprintln(&b, q.Name, q.Consumers, q.stalled(), q.Releases, q.Trouble == "", q.Hold.Held, q.Hold.Lap)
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
			all[queueKey{b.Name, name}] = unknownQueue(queueKey{b.Name, name})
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
		if q.Oldest.IsZero() || b.Oldest.Before(q.Oldest) {
			q.Undated = b.Undated
			q.Oldest = b.Oldest
		}
		all[at] = q
	}
	looks, list := p.looks(), []queueStatus{}
	for _, q := range all {
		if part.HasSource(failures.Source{Broker: q.Broker, Queue: q.Name}) {
			for _, l := range looks {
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
func (l Look) annotateQueue(q queueStatus, findings bool) queueStatus {
	if l.Facts == nil || l.Broker != q.Broker {
		return q
	}
	subject := fmt.Sprintf("queue %q", q.Name)
	for _, f := range l.Report.Findings {
		if findings && strings.HasPrefix(f.Subject, subject) {
			q.Findings = append(q.Findings, f)
		}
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
	hold := topology.Hold(q.Name)
	for i := 0; q.Consumers > 0 && i < len(l.Facts.RabbitMQ.Queues); i++ {
		// A consumer takes the first held message for a moment, to see if it is due.
		if other := &l.Facts.RabbitMQ.Queues[i]; other.VHost == l.VHost && other.Name == hold {
			q.Hold.Held += min(other.Unacked, q.Consumers)
		}
	}
	slices.Sort(q.Releases)
	q.Releases = slices.Compact(q.Releases)
	if slices.Contains(q.Releases, "") || q.Consumers == 0 {
		q.Releases = nil
	}
}

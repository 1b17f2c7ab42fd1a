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
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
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

// This section is the part of a poll that counts a queue's held messages, and describes one of them.

// holdStatus describes the held messages of one queue. Error, Since, Lap and Returns are about one of the oldest.
type holdStatus struct {
	Held    int64     `json:"held"`
	Error   string    `json:"error,omitempty"`
	Since   time.Time `json:"since,omitzero"`   // when it began to fail; zero if that is not known
	Lap     int       `json:"lap,omitempty"`    // how often it has been held
	Returns time.Time `json:"returns,omitzero"` // when its present hold ends; known only on RabbitMQ

	// Charge describes the side effect of reading the hold queue, such as a counted delivery. It is empty if there is
	// none that needs a person's consent.
	Charge string `json:"charge,omitempty"`

	// Refused is how many of Held a busy service has postponed. Those wait in a delay queue, from which nobody can
	// resume them.
	Refused int64 `json:"refused,omitempty"`

	lapStartedAt time.Time           // when its present hold began
	counted      bool                // the broker has answered
	isGuess      bool                // all of Held may be ordinary retries
	failed       *queues.FailedCount // those that are held after their last attempt; nil unless the broker was asked
}

// IsZero makes omitzero leave an empty hold out of the JSON.
func (h holdStatus) IsZero() bool { return h.Held == 0 }

// Resumable is how many are in the hold queue, from which an operator can return them at once.
func (h holdStatus) Resumable() int64 { return h.Held - h.Refused }

// holdPoll asks one broker about its hold queues, during one poll.
type holdPoll struct {
	counter   *contents.Counter
	driver    broker.FailureQueueNamer
	listed    map[string]*management.Queue // by name, from RabbitMQ's management API; nil on other brokers
	options   contents.HoldCount           // how the counter may count, and what is already known
	errorLine func(*broker.Stored) string  // see errorLineFunc
}

func (p *queuePoller) newHoldPoll(b *Broker, errorLine func(*broker.Stored) string) holdPoll {
	h := holdPoll{driver: b.Driver, errorLine: errorLine, options: contents.HoldCount{Reading: contents.ReadOneIfBilled}}
	// Where the broker bills each read, a console with a lasting store reads one held message, and a temporary one
	// none.
	if p.temporary {
		h.options.Reading = contents.ReadUnbilled
	}
	for _, doctorPoll := range p.doctorPolls() {
		if doctorPoll.Broker == b.Name && doctorPoll.Facts != nil && doctorPoll.Facts.RabbitMQ != nil {
			h.listed = doctorPoll.listedQueues()
			h.options.ListedAt = doctorPoll.Facts.RabbitMQ.AskedAt
		}
	}
	h.options.QueueNames = b.listedQueueNames()
	counter, _ := p.counters.LoadOrStore(b.Name, &contents.Counter{Driver: b.Driver, Holds: contents.HoldsOf(b.Driver)})
	h.counter = counter.(*contents.Counter)
	return h
}

// ask counts the held messages of a source queue.
func (p holdPoll) ask(ctx context.Context, source string) holdStatus {
	if q := p.listed[p.driver.HoldPlace(source)]; q != nil {
		p.options.Listed = queues.FailureQueue{Messages: int(q.Messages), Unacked: int(q.Unacked), Counted: true}
	}
	held := p.counter.Held(ctx, source, p.options)
	h := holdStatus{
		Held: max(held.Messages, 0), Refused: held.Refused, Charge: held.Charge,
		counted: held.Messages >= 0, isGuess: held.IsGuess, failed: &held.Failed,
	}
	example := held.Example
	if example == nil {
		return h
	}
	h.Error = truncate(512, p.errorLine(example))
	if h.Resumable() == 0 { // the example is a postponed message; Capture has its failure headers
		h.Since = example.Capture.RefusedSince
		return h
	}
	h.Since = heldSince(example)
	h.Lap = example.Capture.Lap
	h.lapStartedAt = example.Capture.FailedAt
	return h
}

// heldSince returns when the outage began for a held message, or zero if that is not known. That is usually its first
// failure. But a replayed message first failed before its replay, which says nothing about this outage. During its
// first hold, its last failure is used instead.
func heldSince(m *broker.Stored) time.Time {
	switch {
	case triage.ReplayID(m) == "":
		return m.Capture.FirstFailedAt
	case m.Capture.Lap <= 1:
		return m.Capture.FailedAt
	}
	return time.Time{}
}

type queueKey struct{ broker, name string }

// queueStatus is one source queue, which a service consumes, as a page shows it. The poller fills in the numbers from
// the broker, the store and the doctor, which checks the broker's settings. [snapshot.loadStates] adds Status.
type queueStatus struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`

	// FailedCount is the number of its failed messages, in the store and on the broker.
	queues.FailedCount

	// Waiting is how many of its failed messages are in the store, and Oldest is when the first of those failed. If
	// that message does not say so, Undated is true, and Oldest is when the store got it.
	Waiting int64     `json:"waiting"`
	Oldest  time.Time `json:"oldest,omitzero"`
	Undated bool      `json:"undated,omitempty"`

	// Consumers and Ready, the backlog, are -1 if they are not known. Releases are the versions that the consumers run,
	// if all of them name one. Trouble is the broker's error when it was asked.
	Consumers int64    `json:"consumers"`
	Ready     int64    `json:"ready"`
	Releases  []string `json:"releases,omitempty"`
	Trouble   string   `json:"trouble,omitempty"`

	// BrakedBy is set if the consumer has paused itself because most messages fail. It is the id of their error's
	// group.
	BrakedBy string `json:"braked_by,omitempty"`

	Hold     holdStatus       `json:"hold,omitzero"`
	Findings []doctor.Finding `json:"findings,omitempty"` // of the doctor; only for users who see all queues

	// AnsweredAt is when the broker gave its numbers, or zero. That may be long ago, since it is only asked while a
	// page is open.
	AnsweredAt time.Time `json:"answered_at,omitzero"`

	// Status is the queue's state. It is nil until that is loaded, and for a name that is no queue, such as a topic's.
	Status *queuestate.Status `json:"status,omitempty"`

	releasesAt    time.Time        // when Releases were seen
	troubleKind   incident.Trouble // the kind of the broker's error
	isKnownSource bool             // it is one of Broker.sources, and not only named by a failed message
	billed        bool             // its broker is SQS, which bills each request

	incidents     []incident.Incident // those that need a person, other than its state
	newGroupTitle string              // the title of a group that is new, back or growing
}

func unknownQueue(key queueKey) queueStatus {
	return queueStatus{Broker: key.broker, Name: key.name, Consumers: -1, Ready: -1}
}

// stalled reports whether the queue has messages and no consumer, unless it is paused.
func (q queueStatus) stalled() bool {
	return q.asIncidentQueue().Stalled() && (q.Status == nil || q.Status.State != queuestate.Paused)
}

func (q queueStatus) source() incident.Source {
	return incident.Source{Broker: q.Broker, Queue: q.Name}
}

// asIncidentQueue returns the broker's numbers in the form in which the store judges them.
func (q queueStatus) asIncidentQueue() incident.Queue {
	numbers := incident.Queue{
		Source: q.source(), Ready: q.Ready, Consumers: q.Consumers, Held: incident.Unknown, HeldFailed: q.Hold.failed,
		Trouble: q.troubleKind,
		Guessed: !q.isKnownSource, // it may never have had a service that consumes it
	}
	if q.Hold.counted {
		numbers.Held = q.Hold.Held
		numbers.HeldIsGuess = q.Hold.isGuess
	}
	return numbers
}

// failedInHold returns how many of the queue's messages are held on the broker after their last attempt. If that is not
// known, it returns all held messages, which include those that a handler has only postponed.
func (q queueStatus) failedInHold() int64 {
	switch {
	case q.Status != nil && q.Status.HeldAfterLastAttempt() >= 0:
		return q.Status.HeldAfterLastAttempt()
	case q.Hold.failed != nil && q.Hold.failed.Failed >= 0:
		return q.Hold.failed.Failed
	}
	return q.Hold.Held
}

// readsForFree reports whether a page may read the held messages of q without being asked. It is false for SQS and
// Pub/Sub, which bill each read. Pub/Sub shows itself by reporting no backlog. q.billed is only set by a poll, and pages
// also show queues that only serve has polled, so the driver is asked whether it is that of SQS.
func (p *queuePoller) readsForFree(q queueStatus) bool {
	isOnSQS := slices.ContainsFunc(p.brokers, func(b Broker) bool { return b.Name == q.Broker && b.isSQS() })
	return !q.billed && !isOnSQS && q.Ready >= 0
}

func (b *Broker) isSQS() bool {
	namer, namesItsKind := b.Driver.(optional.KindNamer)
	if !namesItsKind {
		return false
	}
	kind, _ := namer.BrokerKind()
	return kind == optional.KindSQS
}

// staleWarnings returns a warning if the brokers' numbers are old. That happens when no page was open for a while, and
// a new poll takes longer than a page waits.
func staleWarnings(queues []queueStatus) []string {
	for i := range queues {
		if at := queues[i].AnsweredAt; !at.IsZero() && time.Since(at) > pollStaleAge {
			return []string{"the brokers' numbers are " + advice.FormatDuration(time.Since(at)) + " old, so outages and paused consumers may be missing: reload in a moment"}
		}
	}
	return nil
}

// merge joins the known source queues, a poll's result, the store's counts and the doctor's facts. It keeps the queues
// of scopedStore.
func (p *queuePoller) merge(polled map[queueKey]queueStatus, backlogs []failures.Backlog, scopedStore *failures.Store) []queueStatus {
	all := map[queueKey]queueStatus{}
	for _, b := range p.brokers {
		for _, name := range b.sources() {
			q := unknownQueue(queueKey{b.Name, name})
			q.isKnownSource = true
			all[queueKey{b.Name, name}] = q
		}
	}
	maps.Copy(all, polled)
	for _, b := range backlogs {
		key := queueKey{b.Broker, b.Queue}
		q, known := all[key]
		if !known {
			q = unknownQueue(key)
		}
		q.Waiting += b.Waiting
		// This counts only the store. snapshot.loadStates replaces it with the whole number.
		q.Failed = q.Waiting
		if q.Oldest.IsZero() || b.Oldest.Before(q.Oldest) {
			q.Undated = b.Undated
			q.Oldest = b.Oldest
		}
		all[key] = q
	}
	doctorPolls := p.doctorPolls()
	list := []queueStatus{}
	for _, q := range all {
		if scopedStore.HasSource(failures.Source{Broker: q.Broker, Queue: q.Name}) {
			for _, poll := range doctorPolls {
				q = poll.annotateQueue(q, scopedStore.Whole())
			}
			list = append(list, q)
		}
	}
	slices.SortFunc(list, func(a, b queueStatus) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Hold.Held, a.Hold.Held), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	})
	return list
}

// annotateQueue adds what the doctor knows about a queue. Findings may name other queues, so only users who see all
// queues get them.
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

// addConsumers adds what a queue's consumers say about themselves in RabbitMQ's management API: their releases, and how
// long they hold a failed message. The latter gives the time at which the held messages return.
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
	if slices.Contains(q.Releases, "") || q.Consumers == 0 { // one names no release, or they have all left since
		q.Releases = nil
	}
}

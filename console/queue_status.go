package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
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

// Pages show each source queue's backlog, consumers and held messages. Only serve asks the brokers for those, and pages
// read its records, so that they agree with the alarms and the commands. A serve in this process polls more often while
// pages are requested.

const (
	// maxRecordAge is the age from which a page asks for a new poll.
	maxRecordAge = 5 * time.Second

	// pollWait is how long a page waits for that poll, since a broker that hangs must not hold it up. A request that has
	// moved messages waits for pollWaitAfterMove, because its next page would contradict it.
	pollWait          = 300 * time.Millisecond
	pollWaitAfterMove = 3 * time.Second

	// brokerTimeout bounds a question that a request asks a broker itself, such as the limits of a queue.
	brokerTimeout = 10 * time.Second
)

// askForPoll has serve poll the queues if its records are older than maxAge, and waits for that up to maxWait.
func (c *console) askForPoll(ctx context.Context, maxAge, maxWait time.Duration) {
	if c.PollQueues != nil {
		ctx, cancel := context.WithTimeout(ctx, maxWait)
		defer cancel()
		c.PollQueues(ctx, maxAge)
	}
}

// pollAfterMove has serve count the queues anew, and read its samples of held messages again. Call it after messages
// were moved, and without the lock of a hold.
func (rc *requestContext) pollAfterMove() {
	for _, b := range rc.Brokers {
		contents.HoldsOf(b.Driver).ForgetSamples()
	}
	rc.askForPoll(rc.ctx, 0, pollWaitAfterMove)
}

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
}

// IsZero makes omitzero leave an empty hold out of the JSON.
func (h holdStatus) IsZero() bool { return h.Held == 0 }

// Resumable is how many are in the hold queue, from which an operator can return them at once.
func (h holdStatus) Resumable() int64 { return h.Held - h.Refused }

type queueKey struct{ broker, name string }

// queueStatus is one source queue, which a service consumes, as a page shows it. [requestContext.listQueues] fills in
// what the store's messages and the doctor say, and [queueStatus.takeState] what serve has recorded.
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

	// Consumers and Ready, the messages that no consumer has yet, are -1 if they are not known. Releases are the versions that the consumers run,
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

	// AnsweredAt is when the broker last gave serve its numbers, or zero.
	AnsweredAt time.Time `json:"answered_at,omitzero"`

	// Status is the queue's state. It is nil for a name that is no queue, such as a topic's.
	Status *queuestate.Status `json:"status,omitempty"`

	releasesAt    time.Time     // when Releases were seen
	holdLength    time.Duration // for how long its consumers hold a message; known only on RabbitMQ
	ofOtherQueues int64         // the copied messages that lie in this queue, and name another as where they have failed
	isKnownSource bool          // it is one of Broker.sources, and not only named by a failed message

	incidents     []incident.Incident // those that need a person, other than its state
	newGroupTitle string              // the title of a group that is new, back or growing
}

func unknownQueue(key queueKey) queueStatus {
	return queueStatus{Broker: key.broker, Name: key.name, Consumers: -1, Ready: -1}
}

// stalled reports whether the queue has messages and no consumer, unless it is paused.
func (q queueStatus) stalled() bool {
	return q.Consumers == 0 && q.Ready > 0 && (q.Status == nil || q.Status.State != queuestate.Paused)
}

// pausedBy returns who has paused the queue, or "" unless a pause stops it.
func (q queueStatus) pausedBy() string {
	if q.Status == nil || q.Status.State != queuestate.Paused {
		return ""
	}
	return q.Status.Control.PausedBy
}

// IsCountedInSources is true for a dead-letter queue that several queues share, if the rows of those count all its
// messages. Its own row then has no number, so that the column adds up.
func (q queueStatus) IsCountedInSources() bool { return q.Failed > 0 && q.ofOtherQueues >= q.Failed }

func (q queueStatus) source() incident.Source {
	return incident.Source{Broker: q.Broker, Queue: q.Name}
}

// takeState fills in what serve has recorded of the queue.
func (q *queueStatus) takeState(state *queuestate.Status) {
	q.Status = state
	q.FailedCount = state.FailedCount
	q.Consumers = state.Consumers
	q.Ready = state.Ready
	q.Trouble = state.Trouble
	q.AnsweredAt = state.AnsweredAt
	q.BrakedBy = state.BrakedBy
	q.Findings = findings.Explain(q.Findings, state.Restraint())
	if state.Failed == 0 { // the doctor's count of failed messages may be older than a replay
		q.Findings = slices.DeleteFunc(slices.Clone(q.Findings), func(f doctor.Finding) bool { return f.ID == "HF027" || f.ID == "HF128" })
	}
	hold := state.Hold
	q.Hold = holdStatus{
		Held:  max(hold.Messages, state.Held, state.HeldAfterLastAttempt()),
		Since: hold.Since, Lap: hold.Lap, Charge: hold.Charge, Refused: hold.Refused,
	}
	if q.holdLength > 0 && !hold.LapStartedAt.IsZero() {
		q.Hold.Returns = hold.LapStartedAt.Add(q.holdLength)
	}
	if q.Consumers == 0 { // they have all left since the doctor saw them
		q.Releases = nil
	}
	// The consumers' reports name the releases only if all consumers report, since a silent one may still run the
	// release that fails.
	if len(state.Releases) > 0 && int64(state.Reporting) >= state.Consumers {
		q.Releases = state.Releases
		q.releasesAt = time.Now().Add(-queuestate.SilentAfter) // a report may be that old
	}
}

// heldErrorOf returns the error of one of a queue's held messages in one line, as every user may see it. It is empty
// unless a serve in this process has read one.
func (rc *requestContext) heldErrorOf(source incident.Source, status *failures.Status) string {
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == source.Broker })
	if i < 0 {
		return ""
	}
	driver := rc.Brokers[i].Driver
	m := contents.HoldsOf(driver).CountedExample(driver.HoldPlace(source.Queue))
	if m == nil {
		return ""
	}
	secrets, err := sensitive.Parse(status.Policy.SensitiveKeys)
	if err != nil || moves.RuleCovers(secretnames.Widen(rc.ctx, secrets, driver), m) {
		return sensitive.HiddenError
	}
	return truncate(512, maskForDisplay(status, m).Line(triage.Failure(m)))
}

// failedInHold returns how many of the queue's messages are held on the broker after their last attempt. If that is not
// known, it returns all held messages, which include those that a handler has only postponed.
func (q queueStatus) failedInHold() int64 {
	if q.Status != nil && q.Status.HeldAfterLastAttempt() >= 0 {
		return q.Status.HeldAfterLastAttempt()
	}
	return q.Hold.Held
}

// isBilled reports whether each read of the broker with this name is paid for, so that a page must not make one unasked.
func (c *console) isBilled(brokerName string) bool {
	return slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == brokerName && broker.TraitsOf(b.Driver).Billed })
}

// listQueues returns the known source queues of scopedStore, and the queues that its failed messages name. backlogs are
// its counts of those. The queues have no state yet.
func (rc *requestContext) listQueues(backlogs []failures.Backlog, scopedStore *failures.Store) []queueStatus {
	all := map[queueKey]queueStatus{}
	for _, b := range rc.Brokers {
		for _, name := range b.sources() {
			q := unknownQueue(queueKey{b.Name, name})
			q.isKnownSource = true
			all[queueKey{b.Name, name}] = q
		}
	}
	for _, b := range backlogs {
		key := queueKey{b.Broker, b.Queue}
		q, known := all[key]
		if !known {
			q = unknownQueue(key)
		}
		q.Waiting += b.Waiting
		// This counts only the store. takeState replaces it with the whole number.
		q.Failed = q.Waiting
		if q.Oldest.IsZero() || b.Oldest.Before(q.Oldest) {
			q.Undated = b.Undated
			q.Oldest = b.Oldest
		}
		all[key] = q
	}
	doctorPolls := rc.doctorPolls()
	list := []queueStatus{}
	for _, q := range all {
		if scopedStore.HasSource(failures.Source{Broker: q.Broker, Queue: q.Name}) {
			for _, poll := range doctorPolls {
				q = poll.annotateQueue(q, scopedStore.Whole())
			}
			list = append(list, q)
		}
	}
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
		q.holdLength = cmp.Or(c.Hold, q.holdLength)
	}
	slices.Sort(q.Releases)
	q.Releases = slices.Compact(q.Releases)
	if slices.Contains(q.Releases, "") { // one names no release
		q.Releases = nil
	}
}

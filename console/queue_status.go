package console

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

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

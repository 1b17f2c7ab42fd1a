package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This page lists the queues with held messages, and the queues whose work has stopped for another reason.

// outage is the held messages with one error, in any number of queues.
type outage struct {
	Title  string        `json:"title"`
	Held   int64         `json:"held"`
	Since  time.Time     `json:"since,omitzero"` // when the first of them failed, if that is known
	Queues []queueStatus `json:"queues"`
	Advice advice.Advice `json:"advice"`
}

// groupOutages groups the queues that have held messages by their error.
func groupOutages(queues []queueStatus, now time.Time) (all []outage) {
	for _, q := range queues {
		if q.Hold.Held == 0 {
			continue
		}
		title := cmp.Or(q.Hold.Error, "held messages of "+q.Name)
		i := slices.IndexFunc(all, func(o outage) bool {
			// A fingerprint ignores what differs between the texts of one error, such as ids and numbers.
			isSameError := q.Hold.Error != "" && fingerprint.ID(o.Title) == fingerprint.ID(title)
			return o.Title == title || isSameError
		})
		if i < 0 {
			i = len(all)
			all = append(all, outage{Title: title})
		}
		o := &all[i]
		o.Held += q.Hold.Held
		o.Queues = append(o.Queues, q)
		isEarlier := !q.Hold.Since.IsZero() && q.Hold.Since.Before(o.Since)
		if o.Since.IsZero() || isEarlier {
			o.Since = q.Hold.Since
		}
	}
	for i := range all {
		all[i].Advice = advice.ForOutage(all[i].Held, adviceQueues(all[i].Queues), now)
	}
	return all
}

type outagesPage struct {
	Outages []outage `json:"outages"`
	Held    int64    `json:"held"`

	// Idle are the queues that have messages and no consumer, and Unseen those about which their broker does not answer.
	Idle   []queueStatus `json:"idle"`
	Unseen []queueStatus `json:"unseen"`

	// Braked are the queues whose consumer has paused itself, because most messages fail.
	Braked []queueStatus `json:"braked,omitempty"`

	// Retrying is how many messages wait in delay queues.
	Retrying int64 `json:"retrying,omitempty"`

	// Uncounted is the number of queues whose held messages could not be counted, or not yet.
	Uncounted int `json:"uncounted,omitempty"`

	Warnings []string `json:"warnings,omitempty"`

	List    queueList `json:"-"` // the queues for which hasOutage is true
	Watched int       `json:"-"` // how many queues have a known backlog
}

// hasOutage reports whether the page of outages lists the queue. It does if the queue has held messages, if its
// consumer has paused itself, if its broker has returned an error, or if it has messages that no consumer takes or
// finishes.
func (q queueStatus) hasOutage() bool {
	holdsInPlace := q.Status != nil && q.Status.HeldInPlace.Failed != 0
	isStuck := q.Status != nil && q.Status.State == queuestate.Stuck
	return q.Hold.Held > 0 || holdsInPlace || isStuck || q.BrakedBy != "" || q.Trouble != "" || q.stalled()
}

func showOutages(rc *requestContext) (page outagesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	page = outagesPage{Outages: groupOutages(s.queues, status.At), Retrying: s.countRetrying(rc), Warnings: rc.cannotWriteWarnings()}
	for _, q := range s.queues {
		page.Held += q.Hold.Held
		if q.Ready >= 0 {
			page.Watched++
		}
		if q.Status != nil {
			page.Held += max(q.Status.HeldInPlace.Failed, 0)
			if q.Status.FailedParts.InHold.FailedAtLeast || q.Status.HeldInPlace.FailedAtLeast {
				page.Uncounted++
			}
		}
		if q.BrakedBy != "" {
			page.Braked = append(page.Braked, q)
		}
		if q.Trouble != "" {
			page.Unseen = append(page.Unseen, q)
		} else if q.stalled() {
			page.Idle = append(page.Idle, q)
		}
	}
	page.List = newQueueList(&rc.params, slices.DeleteFunc(slices.Clone(s.queues), func(q queueStatus) bool { return !q.hasOutage() }))
	return page, nil
}

// countRetrying counts the messages that wait in delay queues. The queues' states only cover what a server watches. The
// doctor, which inspects the whole broker, may have seen more, and then its count is taken.
func (s *snapshot) countRetrying(rc *requestContext) (n int64) {
	for _, q := range s.queues {
		if q.Status != nil {
			n += max(q.Status.Retrying, 0)
		}
	}
	return max(n, rc.countRetryingByDoctor())
}

// countRetryingByDoctor counts the messages in the delay queues that the doctor has seen. That works only on RabbitMQ.
// The count is not by source queue, so it is 0 for a user who sees only some queues.
func (rc *requestContext) countRetryingByDoctor() (n int64) {
	for _, poll := range rc.doctorPolls() {
		if poll.Facts == nil || poll.Facts.RabbitMQ == nil || !rc.scopedStore.Whole() {
			continue
		}
		for i := range poll.Facts.RabbitMQ.Queues {
			q := &poll.Facts.RabbitMQ.Queues[i]
			if q.VHost == poll.VHost && poll.Facts.RoleOf(q) == doctor.RoleRung { // Holdfast's name for a delay queue
				n += q.Messages
			}
		}
	}
	return n
}

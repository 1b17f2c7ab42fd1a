package contents

import "github.com/holdfast-mq/holdfast/internal/queues"

// Place describes one place in which failed messages lie: a hold queue, a parked or dead-letter queue, or the failure
// store. Callers only describe what they have seen there, and [Failed] decides what counts. The zero value is an empty
// place.
type Place struct {
	// These three count messages that have been read.
	Failed  int64 // have failed in the source queue that is being counted
	Unnamed int64 // have failed, but do not say where, and [DeadLetters.BelongTo] does not assign them to that queue
	Live    int64 // have no record of a failure, in a queue that IsDoubtful

	// Unread counts the other messages, which are known only from the queue's depth.
	Unread int64

	IsDoubtful   bool // only its name suggests failures, so it may have ordinary ("live") work
	IsFiltered   bool // only the matches of a filter count, and unread messages may not match
	MayBeOthers  bool // some of its messages may be another queue's, or only postponed
	IsIncomplete bool // it may have further messages, which could not be counted
}

// Failed adds up the failed messages in some places, and says whether the sum may be too low or too high. Commands,
// pages and alarms all get their number of failed messages from here.
func Failed(places ...Place) (sum queues.FailedCount) {
	hasUnnamed := false
	for _, p := range places {
		n := p.Failed
		isGuess := p.MayBeOthers
		if p.Unread != 0 {
			if p.countsUnread() {
				n += p.Unread
				isGuess = isGuess || p.IsDoubtful
			} else {
				sum.FailedAtLeast = true
			}
		}
		sum.Failed += n
		sum.FailedAtLeast = sum.FailedAtLeast || p.IsIncomplete
		if isGuess && n > 0 {
			sum.FailedAtMost = true
		}
		hasUnnamed = hasUnnamed || p.Unnamed > 0
	}
	if sum.Failed == 0 && (sum.FailedAtLeast || hasUnnamed) { // people would take 0 as proof that nothing has failed
		return queues.CountFailed(Uncounted)
	}
	return sum
}

// countsUnread reports whether the unread messages count as failed. In a doubtful queue they do only if some were read,
// and all of those have failed. Otherwise healthy work would be called failed.
func (p Place) countsUnread() bool {
	hasOnlyFailures := p.Failed+p.Unnamed > 0 && p.Live == 0
	return !p.IsFiltered && (!p.IsDoubtful || hasOnlyFailures)
}

// onlyUnread returns the place without the messages that were read. [Failed] counts the result's unread messages if it
// counts those of p.
func (p Place) onlyUnread() Place {
	return Place{
		Unread:       p.Unread,
		IsDoubtful:   !p.countsUnread(), // with nothing read, this alone decides whether they count
		MayBeOthers:  p.MayBeOthers || p.IsDoubtful,
		IsIncomplete: p.IsIncomplete,
	}
}

// Counted turns an earlier result of [Failed], perhaps from another process, into a place that can be added to others.
func Counted(n queues.FailedCount) Place {
	return Place{Failed: max(n.Failed, 0), MayBeOthers: n.FailedAtMost, IsIncomplete: n.FailedAtLeast}
}

// Place describes the counted queue for [Failed]. role says what kind of failure queue it is.
func (c QueueCount) Place(role queues.Role) Place {
	if c.Messages == Uncounted {
		return Place{IsIncomplete: true}
	}
	p := Place{
		Failed: int64(c.Read - c.Postponed - c.Unnamed), Unnamed: int64(c.Unnamed), Live: int64(c.Live), Unread: int64(max(c.Messages-c.Read, 0)),
		IsDoubtful: c.IsDoubtful, MayBeOthers: c.AtMost, IsIncomplete: c.AtLeast,
	}
	if role == queues.RoleHold {
		// Unread held messages count as failed, although they may be only postponed. The number is trusted if some were
		// read, all of those have failed, and the depth is exact.
		isTrusted := c.Read != 0 && c.Postponed <= 0 && !c.Approximate
		p.MayBeOthers = p.Unread > 0 && !isTrusted
	}
	return p
}

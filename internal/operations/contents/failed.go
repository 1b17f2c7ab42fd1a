package contents

import "github.com/holdfast-mq/holdfast/internal/queues"

// Place describes one place in which failed messages lie: a hold queue, a parked or dead-letter queue, or the failure
// store. Callers only describe what they have seen there, and [Failed] decides what counts. The zero value is an empty
// place.
type Place struct {
	// These three count messages that have been read. A "source queue" is one that a service consumes, and the sum is
	// usually about one of those.
	Failed     int64 // have failed in that source queue
	Unassigned int64 // have failed in an unknown queue, and do not count for this one; see [DeadLetters.BelongTo]
	Live       int64 // show no sign of a failure, and so may be ordinary work; see IsDoubtful

	// Unread counts the other messages, which are known only from the queue's depth.
	Unread int64

	IsDoubtful   bool // only its name suggests failures, so it may be a queue of ordinary work
	IsFiltered   bool // only the matches of a filter count, and unread messages may not match
	IsIncomplete bool // it may have further messages, which could not be counted

	// MayBeOthers says that the numbers may be too high, because they include messages other than the source queue's
	// failures. Those may have failed in another queue, or a handler may only have postponed them.
	MayBeOthers bool
}

// Failed adds up the failed messages in some places, and says whether the sum may be too low or too high. Commands,
// pages and alarms all get their number of failed messages from here.
func Failed(places ...Place) (sum queues.FailedCount) {
	hasUnassigned := false
	for _, p := range places {
		failed := p.Failed
		mayBeTooHigh := p.MayBeOthers
		if p.Unread != 0 {
			if p.countsUnread() {
				failed += p.Unread
				mayBeTooHigh = mayBeTooHigh || p.IsDoubtful
			} else {
				sum.FailedAtLeast = true
			}
		}
		sum.Failed += failed
		sum.FailedAtLeast = sum.FailedAtLeast || p.IsIncomplete
		if mayBeTooHigh && failed > 0 {
			sum.FailedAtMost = true
		}
		hasUnassigned = hasUnassigned || p.Unassigned > 0
	}
	if sum.Failed == 0 && (sum.FailedAtLeast || hasUnassigned) { // people would take 0 as proof that nothing has failed
		return queues.CountFailed(Uncounted)
	}
	return sum
}

// countsUnread reports whether the unread messages count as failed. In a doubtful queue they do only if some were read,
// and all of those have failed. Otherwise healthy work would be called failed.
func (p Place) countsUnread() bool {
	hasOnlyFailures := p.Failed+p.Unassigned > 0 && p.Live == 0
	return !p.IsFiltered && (!p.IsDoubtful || hasOnlyFailures)
}

// unreadPart describes only the unread messages of p, for a separate sum of those. Whether they count as failed depends
// on the messages that were read, so it is decided here, before those are left out.
func (p Place) unreadPart() Place {
	return Place{
		Unread:       p.Unread,
		IsDoubtful:   !p.countsUnread(), // with nothing read, this alone decides whether they count
		MayBeOthers:  p.MayBeOthers || p.IsDoubtful,
		IsIncomplete: p.IsIncomplete,
	}
}

// PlaceOfSum turns an earlier result of [Failed], perhaps from another process, into a place, so that it can be added
// to other places. A sum that is [Uncounted] becomes an empty place that IsIncomplete.
func PlaceOfSum(n queues.FailedCount) Place {
	return Place{Failed: max(n.Failed, 0), MayBeOthers: n.FailedAtMost, IsIncomplete: n.FailedAtLeast}
}

// Place describes the counted queue for [Failed]. role says what kind of failure queue it is.
func (c QueueCount) Place(role queues.Role) Place {
	if c.Messages == Uncounted {
		return Place{IsIncomplete: true}
	}
	// Live is not subtracted, because Read and Messages do not include those messages.
	p := Place{
		Failed: int64(c.Read - c.Postponed - c.Unnamed), Unassigned: int64(c.Unnamed), Live: int64(c.Live), Unread: int64(max(c.Messages-c.Read, 0)),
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

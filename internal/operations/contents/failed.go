package contents

import "github.com/holdfast-mq/holdfast/internal/rules/queues"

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

	// MayBeTooHigh says that the numbers may be too high, because they include messages other than the source queue's
	// failures. Those may have failed in another queue, or a handler may only have postponed them.
	MayBeTooHigh bool
}

// Failed adds up the failed messages in some places, and says whether the sum may be too low or too high. Commands,
// pages and alarms all get their number of failed messages from here.
func Failed(places ...Place) (sum queues.FailedCount) {
	hasUnassigned := false
	for _, p := range places {
		failed := p.Failed
		mayBeTooHigh := p.MayBeTooHigh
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
	if !p.countsUnread() {
		return Place{IsIncomplete: p.IsIncomplete || p.Unread != 0}
	}
	return Place{Unread: p.Unread, MayBeTooHigh: p.MayBeTooHigh || p.IsDoubtful, IsIncomplete: p.IsIncomplete}
}

// PlaceOfSum turns an earlier result of [Failed], perhaps from another process, into a place, so that it can be added
// to other places. A sum that is [Uncounted] becomes an empty place that IsIncomplete.
func PlaceOfSum(n queues.FailedCount) Place {
	return Place{Failed: max(n.Failed, 0), MayBeTooHigh: n.FailedAtMost, IsIncomplete: n.FailedAtLeast}
}

// Place describes the counted queue for [Failed]. role says what kind of failure queue it is.
func (c QueueCount) Place(role queues.Role) Place {
	if c.Messages == Uncounted {
		return Place{IsIncomplete: true}
	}
	return Place{
		Failed:       int64(c.Read - c.Postponed - c.Unnamed), // Read does not include the Live messages
		Unassigned:   int64(c.Unnamed),
		Live:         int64(c.Live),
		Unread:       int64(max(c.Messages-c.Read, 0)),
		IsDoubtful:   c.IsDoubtful,
		IsIncomplete: c.AtLeast,
		MayBeTooHigh: c.mayBeTooHigh(role),
	}
}

// mayBeTooHigh reports whether some messages may wrongly count as failures of the source queue.
func (c QueueCount) mayBeTooHigh(role queues.Role) bool {
	if role != queues.RoleHold {
		return c.AtMost // several source queues may share a parked or dead-letter queue
	}
	// A hold queue also has messages that their handler has only postponed. The unread ones count as failed, which is
	// trusted if some were read, all of those have failed, and the depth is exact.
	hasUnread := c.Messages > c.Read
	isTrusted := c.Read != 0 && c.Postponed <= 0 && !c.Approximate
	return hasUnread && !isTrusted
}

package contents

import "github.com/holdfast-mq/holdfast/internal/queues"

// Place is what is known of the messages in a hold, a parked or dead-letter queue, or a failure store. Callers only describe
// what they have seen, and [Failed] decides what counts. The zero value is an empty place.
type Place struct {
	// Failed, Unnamed and Live have been read.
	Failed  int64
	Unnamed int64 // have failed, but name no queue, and [DeadLetters.BelongTo] does not give them to this one
	Live    int64 // have no record of a failure, in a queue that IsDoubtful

	// Unread have only been counted.
	Unread int64

	IsDoubtful   bool // only its name suggests failures, so it may have live work
	IsFiltered   bool // only the matches of a filter count
	MayBeOthers  bool // some of its messages may be another queue's, or only postponed
	IsIncomplete bool // it may have further messages, which could not be counted
}

// Failed counts the failed messages in some places. Every number of failed messages that a command, a page or an alarm
// shows is its result.
func Failed(places ...Place) (sum queues.FailedCount) {
	hasUnnamed := false
	for _, p := range places {
		n := p.Failed
		isGuess := p.MayBeOthers
		switch {
		case p.Unread == 0:
		case p.countsUnread():
			n += p.Unread
			isGuess = isGuess || p.IsDoubtful
		default:
			sum.FailedAtLeast = true
		}
		sum.Failed += n
		sum.FailedAtLeast = sum.FailedAtLeast || p.IsIncomplete
		sum.FailedAtMost = sum.FailedAtMost || isGuess && n > 0
		hasUnnamed = hasUnnamed || p.Unnamed > 0
	}
	if sum.Failed == 0 && (sum.FailedAtLeast || hasUnnamed) { // 0 would be an all-clear
		return queues.CountFailed(Uncounted)
	}
	return sum
}

// countsUnread reports whether the unread messages pass for failed ones. In a doubtful queue they do only if some were
// read, and all of those have failed. Otherwise healthy work would be called failed.
func (p Place) countsUnread() bool {
	hasOnlyFailures := p.Failed+p.Unnamed > 0 && p.Live == 0
	return !p.IsFiltered && (!p.IsDoubtful || hasOnlyFailures)
}

// unreadPart is the place without the messages that were read.
func (p Place) unreadPart() Place {
	return Place{Unread: p.Unread, IsDoubtful: !p.countsUnread(), MayBeOthers: p.MayBeOthers || p.IsDoubtful, IsIncomplete: p.IsIncomplete}
}

// Counted is a place for which [Failed] has been asked before, perhaps in another process.
func Counted(n queues.FailedCount) Place {
	return Place{Failed: max(n.Failed, 0), MayBeOthers: n.FailedAtMost, IsIncomplete: n.FailedAtLeast}
}

// Place describes a failure queue of that role to [Failed].
func (t QueueCount) Place(role queues.Role) Place {
	if t.Messages == Uncounted {
		return Place{IsIncomplete: true}
	}
	p := Place{
		Failed: int64(t.Read - t.Postponed - t.Unnamed), Unnamed: int64(t.Unnamed), Live: int64(t.Live), Unread: int64(max(t.Messages-t.Read, 0)),
		IsDoubtful: t.IsDoubtful, MayBeOthers: t.AtMost, IsIncomplete: t.AtLeast,
	}
	if role == queues.RoleHold {
		// An unread held message passes for a failed one, which needs a person. That is in doubt unless some were read, all
		// of those have failed, and the count is exact.
		p.MayBeOthers = p.Unread > 0 && (t.Read == 0 || t.Postponed > 0 || t.Approximate)
	}
	return p
}

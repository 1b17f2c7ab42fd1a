package coverage

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
)

// The phrases for gaps (what a list has not read) that several lists share. Unread is about stored messages that have
// no group yet, so that no search finds them. It gives no number, because they may belong to a team whose queues the
// reader may not see.
const (
	Unread      = "the store has not read its newest messages yet"
	Unchecked   = "the filter could not check some messages"
	OutOfTime   = "the search ran out of time"
	PartialCopy = "this temporary copy has not read all messages of all queues"
)

// OfStore returns the scope of a list of the messages in the failure store. whole is false for a person who may see
// only some queues.
func OfStore(status *failures.Status, whole bool) (s Scope) {
	if whole {
		s.AddRead("the store")
	} else {
		s.AddRead("your queues")
	}
	s.AddGap(Behind(status)...)
	s.AddGap(status.LeftOut...) // the store's own phrases, such as for messages that were lost in a restore
	// Usually holdfast serve drains the failure queues (Places) into the store. If the store has such queues although
	// no serve has ever run, a Go program fills it by [failures.Store.Intake].
	fedByIntake := status.ServedAt.IsZero() && len(status.Places) > 0
	s.AddGapIf(!status.Served && !fedByIntake, "no holdfast serve runs, so new failures stay in their queues")
	// Drained says that a serve takes the queue's messages now, or tries to.
	isNoLongerTaken := func(p failures.Place) bool { return !p.Drained && status.WaitingIn(p) > 0 }
	s.AddGapIf(status.Served && slices.ContainsFunc(status.Places, isNoLongerTaken), "serve no longer takes the failures of some queues")
	return s
}

// Behind returns the gaps that show that the store is falling behind: it has not yet grouped some messages, or it fails
// to take them from a queue.
func Behind(status *failures.Status) (gaps []string) {
	if status.Books.Unread > 0 {
		gaps = append(gaps, Unread)
	}
	for _, p := range status.Places {
		if p.Drained && p.Trouble != "" { // a server tries to take its messages, and fails
			gaps = append(gaps, fmt.Sprintf("new failures in %s on %s do not reach the store", p.Queue, p.Broker))
		}
	}
	return gaps
}

// AddSearch records the limits that a search has reached.
func (s *Scope) AddSearch(found *failures.Found) {
	s.AddGapIf(found.Unread > 0, Unread)
	s.AddGapIf(found.Unchecked.Count > 0, Unchecked)
	s.AddGapIf(!found.SearchedTo.IsZero(), OutOfTime)
	s.AddGapIf(found.UnreadableBodies > 0, "some bodies could not be decoded")
	s.AddGapIf(found.LongBodies, "only the beginning of long bodies is searched")
}

// Hidden returns the gap "hidden values" if the store's policy hides headers or fields, which a search cannot match.
func Hidden(policy *failures.Policy) []string {
	if len(policy.Hide.Headers)+len(policy.Hide.Fields) == 0 {
		return nil
	}
	return []string{"hidden values"}
}

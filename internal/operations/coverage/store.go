package coverage

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
)

// Gaps that several lists have. Unread has no number, because the messages may be another team's.
const (
	Unread      = "the store has not read its newest messages yet"
	Unchecked   = "the filter could not check some messages"
	OutOfTime   = "the search ran out of time"
	PartialCopy = "this temporary copy has not read all messages of all queues"
)

// OfStore returns the scope of a list of stored messages. whole is false for a person who has only some queues.
func OfStore(status *failures.Status, whole bool) (s Scope) {
	if whole {
		s.AddRead("the store")
	} else {
		s.AddRead("your queues")
	}
	s.AddGap(Behind(status)...)
	s.AddGap(status.LeftOut...)
	fedByIntake := status.ServedAt.IsZero() && len(status.Places) > 0 // see [failures.Store.Intake]
	s.AddGapIf(!status.Served && !fedByIntake, "no holdfast serve runs, so new failures stay in their queues")
	abandoned := func(p failures.Place) bool { return !p.Drained && status.WaitingIn(p) > 0 }
	s.AddGapIf(status.Served && slices.ContainsFunc(status.Places, abandoned), "serve no longer takes the failures of some queues")
	return s
}

// Behind returns the gaps in the queues that serve is trying to take.
func Behind(status *failures.Status) (gaps []string) {
	if status.Books.Unread > 0 {
		gaps = append(gaps, Unread)
	}
	for _, p := range status.Places {
		if p.Drained && p.Trouble != "" {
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

// Hidden returns the gap of a search in a store that hides values, or none.
func Hidden(policy *failures.Policy) []string {
	if len(policy.Hide.Headers)+len(policy.Hide.Fields) == 0 {
		return nil
	}
	return []string{"hidden values"}
}

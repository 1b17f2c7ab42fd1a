package queuestate

import "time"

// legacyAcceptance is what release 0.0.6 stored when a person accepted a long wait as normal. Today that sets a max
// wait instead. Only [Queue.freezeLegacyAcceptance] still writes these fields.
type legacyAcceptance struct {
	Accepted   time.Duration `json:",omitempty"` // the longest wait that a person has called normal
	Accepting  bool          `json:",omitempty"` // the current wait is accepted too
	AcceptedAt time.Time     `json:",omitzero"`  // the [Control.AcceptedAt] that these fields reflect

	AcceptedLimit time.Duration `json:",omitempty"` // the max wait that the acceptance was converted to
}

// legacyAcceptedLimit converts an acceptance of release 0.0.6 into a max wait, which shows and can be removed like any
// other. It returns 0 if there is none.
func (q *Queue) legacyAcceptedLimit() time.Duration {
	h := &q.Track.Habit
	acceptedAt := q.Control.AcceptedAt
	if acceptedAt.IsZero() || q.Control.MaxWaitSeconds > 0 {
		return 0
	}
	polledSinceAcceptance := acceptedAt.Equal(h.AcceptedAt) // each poll copies that time
	if h.AcceptedLimit > 0 && polledSinceAcceptance {
		return h.AcceptedLimit
	}
	longest := h.Accepted
	if h.Accepting {
		longest = max(longest, h.Current)
	}
	if !polledSinceAcceptance {
		longest = max(longest, q.Track.Alarm.Peak)
	}
	if longest == 0 {
		return 0
	}
	for _, p := range h.Peaks {
		longest = max(longest, p.Wait)
	}
	return roundLimitAbove(longest)
}

// freezeLegacyAcceptance stores the converted max wait, so that later waits do not raise it.
func (q *Queue) freezeLegacyAcceptance() {
	h := &q.Track.Habit
	limit := q.legacyAcceptedLimit()
	h.legacyAcceptance = legacyAcceptance{AcceptedAt: q.Control.AcceptedAt, AcceptedLimit: limit, Accepted: h.Accepted}
	if limit == 0 {
		h.Accepted = 0
	}
}

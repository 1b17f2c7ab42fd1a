package triage

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Summary describes many messages at once.
type Summary struct {
	Count   int                   `json:"count"`
	Reasons map[broker.Reason]int `json:"reasons,omitempty"`

	// DeadLettered and Foreign count messages that Holdfast did not park: the broker has moved them here, or
	// somebody has put them here. BadCapture counts messages with invalid failure headers.
	DeadLettered int `json:"dead_lettered"`
	Foreign      int `json:"foreign"`
	BadCapture   int `json:"bad_capture"`

	// Oldest and Newest are the earliest and the latest time of a last failure, among
	// the messages that carry one.
	Oldest time.Time `json:"oldest_failed_at,omitzero"`
	Newest time.Time `json:"newest_failed_at,omitzero"`
}

// Add adds m to the summary.
func (s *Summary) Add(m *broker.Stored) {
	s.Count++
	switch {
	case isDeadLettered(m):
		s.DeadLettered++
	case m.Capture != nil:
		if s.Reasons == nil {
			s.Reasons = make(map[broker.Reason]int)
		}
		s.Reasons[m.Capture.Reason]++
	case m.CaptureErr != nil:
		s.BadCapture++
	default:
		s.Foreign++
	}
	at := jsonSafeTime(FailedAt(m))
	if at.IsZero() {
		return
	}
	if s.Oldest.IsZero() || at.Before(s.Oldest) {
		s.Oldest = at
	}
	if at.After(s.Newest) {
		s.Newest = at
	}
}

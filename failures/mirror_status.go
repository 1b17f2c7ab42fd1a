package failures

import "time"

// MirrorStatus sums up the queues of a [Mirror].
type MirrorStatus struct {
	Reading    bool          `json:"reading"`
	Messages   int           `json:"messages"`
	Read       int           `json:"read"`
	Newer      int           `json:"newer,omitempty"`
	ReadAt     time.Time     `json:"read_at,omitzero"`  // of the queue that was read longest ago
	Incomplete int           `json:"incomplete"`        // how many queues may lack messages in the copy
	Problem    string        `json:"problem,omitempty"` // why the last refresh could not list the queues
	Queues     []MirrorQueue `json:"queues"`

	// Unread has texts for people about what is missing from Queues. Each entry counts towards Incomplete.
	Unread []string `json:"not_read,omitempty"`
}

// MirrorQueue says how old and how complete the copy of one queue is.
type MirrorQueue struct {
	Broker   string    `json:"broker,omitempty"`
	Queue    string    `json:"queue"`
	Messages int       `json:"messages"` // in the queue, as of the last read
	Read     int       `json:"read"`     // in the copy
	ReadAt   time.Time `json:"read_at,omitzero"`

	// Newer is how many messages have come since the last read. It is only counted during a [Mirror.Visit].
	Newer int `json:"newer,omitempty"`

	// Live is how many of Messages the last read has left out, because they have no record of a failure and may be live
	// work.
	Live int `json:"live,omitempty"`

	// SideEffect is what a read costs. NeedsConsent is true if a refresh skips the queue for that reason.
	SideEffect   string `json:"side_effect,omitempty"`
	NeedsConsent bool   `json:"needs_consent,omitempty"`

	// Problem says why messages may be missing.
	Problem string `json:"problem,omitempty"`
}

// Status says how complete the copies are. It asks neither the broker nor the database.
func (m *Mirror) Status() MirrorStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := MirrorStatus{Reading: m.pendingRefreshes > 0, Problem: m.problem}
	for _, c := range m.brokers {
		if c.Unread != nil {
			s.Unread = append(s.Unread, c.Unread()...)
		}
	}
	s.Incomplete = len(s.Unread)
	for _, queue := range m.queues {
		q := queue.snapshot().MirrorQueue
		s.Queues = append(s.Queues, q)
		s.Messages += q.Messages
		s.Read += q.Read
		if q.Live == 0 { // in a queue with live work, new messages are no sign of new failures
			s.Newer += q.Newer
		}
		awaitsConsent := q.NeedsConsent && q.Read < q.Messages
		if awaitsConsent || q.Problem != "" {
			s.Incomplete++
		}
		isOlder := !q.ReadAt.IsZero() && q.ReadAt.Before(s.ReadAt)
		if s.ReadAt.IsZero() || isOlder {
			s.ReadAt = q.ReadAt
		}
	}
	return s
}

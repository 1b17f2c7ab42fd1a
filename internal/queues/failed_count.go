package queues

import "github.com/holdfast-mq/holdfast/internal/base/textfmt"

// Uncounted is the number of messages that could not be counted.
const Uncounted = -1

// FailedCount is the one number of a queue's failed messages: those that are parked, dead-lettered, in a failure store,
// or held after their last attempt. The zero value is none.
type FailedCount struct {
	// Failed is [Uncounted] if none was found, but some place could not be counted. So 0 is an all-clear.
	Failed int64 `json:"failed"`

	// FailedAtLeast says that some place could not be counted.
	FailedAtLeast bool `json:"failed_at_least,omitempty"`

	// FailedAtMost says that it includes unread messages, which may be another queue's, or only postponed.
	FailedAtMost bool `json:"failed_at_most,omitempty"`
}

// CountFailed returns the count of one place. n may be [Uncounted].
func CountFailed(n int64) FailedCount { return FailedCount{Failed: n, FailedAtLeast: n < 0} }

// AddFailed adds the count of another place.
func (c *FailedCount) AddFailed(other FailedCount) {
	c.Failed = max(c.Failed, 0) + max(other.Failed, 0)
	c.FailedAtLeast = c.FailedAtLeast || other.FailedAtLeast
	c.FailedAtMost = c.FailedAtMost || other.FailedAtMost && other.Failed > 0
	if c.Failed == 0 && c.FailedAtLeast {
		c.Failed = Uncounted
	}
}

// FailedText is the number for people, such as "86", "at least 12" or "?".
func (c FailedCount) FailedText() string {
	switch {
	case c.Failed < 0:
		return "?"
	case c.FailedAtLeast && c.FailedAtMost:
		return "about " + textfmt.Number(c.Failed)
	case c.FailedAtLeast:
		return "at least " + textfmt.Number(c.Failed)
	case c.FailedAtMost:
		return "at most " + textfmt.Number(c.Failed)
	}
	return textfmt.Number(c.Failed)
}

// FailedMessages is the number with its noun, such as "86 failed messages".
func (c FailedCount) FailedMessages() string {
	switch {
	case c.Failed < 0:
		return "an unknown number of failed messages"
	case c.Failed == 1:
		return c.FailedText() + " failed message"
	}
	return c.FailedText() + " failed messages"
}

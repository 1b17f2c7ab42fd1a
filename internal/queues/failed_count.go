package queues

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Uncounted is the number of messages that could not be counted.
const Uncounted = -1

// FailedCount is the one number of a queue's failed messages: those that are parked, dead-lettered, in a failure store,
// or held after their last attempt. Only contents.Failed adds one up. The zero value is none.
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

// UnnamedLetters are dead letters that do not say in which queue they have failed.
type UnnamedLetters struct {
	Place    string `json:"place"`
	Topic    string `json:"topic,omitempty"` // if they name that, but none of its groups
	Messages int64  `json:"messages"`
}

// String follows a number of failed messages that leaves these out.
func (u UnnamedLetters) String() string {
	does := "do not name their"
	if u.Messages == 1 {
		does = "does not name its"
	}
	what := "queue"
	if u.Topic != "" {
		what = "group"
	}
	return fmt.Sprintf("%s more in %s %s %s", textfmt.Number(u.Messages), u.Place, does, what)
}

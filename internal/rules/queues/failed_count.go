package queues

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Uncounted takes the place of a number of messages if they could not be counted.
const Uncounted = -1

// FailedCount is the total of a queue's failed messages, wherever they lie. The locations are Holdfast's parked queue,
// a dead-letter queue, the failure store, and the hold queue for messages that have had their last attempt. Package
// contents adds them up. The zero value means that none has failed.
type FailedCount struct {
	// Failed is [Uncounted] if no message was found, but some may exist: a location could not be counted, or has dead
	// letters that do not name their queue. So 0 proves that nothing has failed.
	Failed int64 `json:"failed"`

	// FailedAtLeast says that one of the locations could not be counted.
	FailedAtLeast bool `json:"failed_at_least,omitempty"`

	// FailedAtMost says that Failed includes messages that were counted but not read. They may be another queue's, or
	// their handler may only have postponed them.
	FailedAtMost bool `json:"failed_at_most,omitempty"`
}

// CountFailed returns the count of one location. n may be [Uncounted].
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
	Place    string `json:"place"`           // the dead-letter queue in which they wait
	Topic    string `json:"topic,omitempty"` // set if they name their topic, but not the consumer group
	Messages int64  `json:"messages"`
}

// String returns a phrase such as "3 more in dead-letters do not name their queue". It is shown after a [FailedCount]
// that leaves these messages out.
func (u UnnamedLetters) String() string {
	verb := "do not name their"
	if u.Messages == 1 {
		verb = "does not name its"
	}
	missing := "queue"
	if u.Topic != "" {
		missing = "group"
	}
	return fmt.Sprintf("%s more in %s %s %s", textfmt.Number(u.Messages), u.Place, verb, missing)
}

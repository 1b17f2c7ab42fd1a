package queuesession

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Uncounted is the value of a count that is not known.
const Uncounted = contents.Uncounted

// Summary counts the messages of one work queue, in each state: waiting in the queue itself, retrying in delay queues,
// held through an outage, and parked. A count that is not known is [Uncounted].
type Summary struct {
	Type     string `json:"type"` // always "queue_summary"
	Queue    string `json:"queue"`
	Waiting  int64  `json:"waiting"`  // with those that consumers have
	Retrying int64  `json:"retrying"` // in delay queues; the text shows [Summary.AllRetrying] instead
	Held     int64  `json:"held"`
	Parked   int64  `json:"parked"` // with the dead letters

	// FailedCount is Parked plus the held messages that are not Postponed. It leaves out messages that may be live
	// work.
	queues.FailedCount

	// Unnamed are dead letters that may be this queue's, but do not say so. A replay leaves them, and so does
	// FailedCount.
	Unnamed []queues.UnnamedLetters `json:"unnamed,omitempty"`

	// Postponed is how many of Held wait because their handler has asked for that. They have not failed.
	Postponed int64 `json:"postponed,omitempty"`

	// WithConsumers is how many of Waiting are delivered, but not acknowledged.
	WithConsumers int64 `json:"with_consumers,omitempty"`

	// MayHaveFailed says that failed messages may wait among WithConsumers, to keep the order of their keys.
	MayHaveFailed bool `json:"with_consumers_may_have_failed,omitempty"`

	HasUnseen bool `json:"-"` // see [contents.Contents]

	// BehindKey is how many wait for a failed message of their key. Waiting leaves them out.
	BehindKey int64 `json:"behind_key,omitempty"`

	// ParkedAtMost says that Parked may include messages of other queues.
	ParkedAtMost bool `json:"parked_at_most,omitempty"`

	// LastHeldAt is when the newest held message failed. It is zero unless all of them were read.
	LastHeldAt time.Time `json:"last_held_at,omitzero"`

	Errors []SummaryError `json:"errors,omitempty"`

	// HasNoReader says that the name is a topic's, or that the broker has no such queue. An [Uncounted] number then
	// does not mean that a count has failed.
	HasNoReader bool `json:"-"`

	mayPostponeMore bool // the unread part of the hold may add to Postponed
}

// SummaryError is one of the most frequent errors among the first messages of a state.
type SummaryError struct {
	State string `json:"state"` // retrying, held or parked
	Error string `json:"error"`
}

// QueueCount is what a command has found in one failure queue.
type QueueCount = contents.QueueCount

// AllRetrying counts the messages that will be tried again, and have not failed for good. It may be [Uncounted].
func (s *Summary) AllRetrying() int64 {
	if s.Retrying < 0 && s.Postponed == 0 {
		return Uncounted
	}
	return max(s.Retrying, 0) + s.Postponed
}

// Headline returns the counts as a phrase, such as "3 failed, 0 retrying, 12 waiting".
func (s *Summary) Headline() string { return s.FailedText() + " failed, " + s.unfailedText() }

// Counts is [Summary.Headline], and also says how many of the failed messages are held. It is used where no list of
// messages follows to show that.
func (s *Summary) Counts(now time.Time) string {
	switch held := s.Held - s.Postponed; {
	case s.Held == Uncounted && !s.HasNoReader:
		return fmt.Sprintf("%s failed (held ones not counted), %s", s.FailedText(), s.unfailedText())
	case held > 0:
		return fmt.Sprintf("%s failed (%s held%s), %s", s.FailedText(), CountText(held), HoldEndText(s.LastHeldAt, now), s.unfailedText())
	}
	return s.Headline()
}

func (s *Summary) unfailedText() string {
	retrying := CountText(s.AllRetrying())
	if s.mayPostponeMore {
		retrying = "at least " + retrying
	}
	text := fmt.Sprintf("%s retrying, %s waiting%s", retrying, CountText(s.Waiting), s.consumersText())
	if s.BehindKey > 0 {
		text += ", " + CountText(s.BehindKey) + " behind a blocked key"
	}
	return text
}

func (s *Summary) consumersText() string {
	switch {
	case s.WithConsumers == 0 && s.MayHaveFailed:
		return " (its consumers keep an order: only their log shows the failed messages that wait with them)"
	case s.WithConsumers == 0:
		return ""
	case s.MayHaveFailed:
		return " (" + CountText(s.WithConsumers) + " of them with consumers that keep an order: only their log shows if those have failed)"
	}
	return " (" + CountText(s.WithConsumers) + " of them with consumers)"
}

// CountText shows an unknown count as a question mark.
func CountText(n int64) string {
	if n < 0 {
		return "?"
	}
	return textfmt.Number(n)
}

// HoldEndText says when held messages will return, as words to follow "held". Only their consumer knows how long its
// hold is, so this assumes the default. It returns "" if lastHeld is zero.
func HoldEndText(lastHeld, now time.Time) string {
	until := lastHeld.Add(defaults.Hold)
	switch {
	case lastHeld.IsZero():
		return ""
	case until.After(now):
		return " until " + until.UTC().Format("15:04 UTC") + " by default"
	}
	return " beyond the default " + textfmt.Age(defaults.Hold)
}

// Print writes the summary as text, or as a line of JSON.
func (s *Summary) Print(r *cmdutil.Runtime) error {
	if r.JSON() {
		return r.EmitJSON(s)
	}
	lines := []string{render.Printable(s.Queue) + ": " + s.Counts(r.Now())}
	for _, letters := range s.Unnamed {
		lines = append(lines, "  "+render.Printable(letters.String()))
	}
	for _, e := range s.Errors {
		lines = append(lines, render.Truncate("  "+e.State+": "+render.Printable(e.Error), r.TextWidth()))
	}
	_, err := fmt.Fprintln(r.Stdout, strings.Join(lines, "\n"))
	return err
}

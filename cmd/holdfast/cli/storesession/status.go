package storesession

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// StatusLine is the status of the store in --output json.
type StatusLine struct {
	LineType
	failures.Status
	Balanced *bool    `json:"balanced,omitempty"` // whether the counters add up; nil if Partial
	Partial  bool     `json:"partial,omitempty"`  // the user's role covers only some queues
	Warnings []string `json:"warnings,omitempty"`
}

// StatusLine returns the snapshot with these warnings.
func (s *Session) StatusLine(warnings []string) StatusLine {
	line := StatusLine{LineType: LineType{"status"}, Status: s.Snapshot.Status, Partial: !s.Snapshot.Whole, Warnings: warnings}
	if s.Snapshot.Whole { // the user's role covers all queues. Books are the store's counters
		line.Balanced = new(s.Snapshot.Books.Balanced())
	}
	return line
}

// CountersText shows the store's counters, and says whether they account for each message that has arrived.
func (s *Session) CountersText() string {
	if !s.Snapshot.Whole {
		return "You see only your queues. The store's counters need a role for all queues."
	}
	counters := s.Snapshot.Books
	parts := StateCounts(counters.States)
	parts = AppendCount(parts, "unread", counters.Unread) // stored, but not grouped and indexed yet
	parts = AppendCount(parts, "removed", counters.Removed)
	verdict := "The counters add up."
	if !counters.Balanced() {
		verdict = "The counters do NOT add up."
	}
	return fmt.Sprintf("Store: arrived %s = %s. %s", textfmt.Number(counters.Arrived), cmp.Or(strings.Join(parts, " + "), "0"), verdict)
}

// Problems returns the reasons why the store may be incomplete or will lose something, such as that no holdfast serve
// runs.
func (s *Session) Problems() (all []string) {
	for _, problem := range s.Snapshot.Troubles {
		all = append(all, render.Printable(problem))
	}
	return all
}

// WarnIfIncomplete warns of what a list may lack: messages that the store has not grouped and indexed yet, and those
// that a problem keeps out of it.
func (s *Session) WarnIfIncomplete() {
	if n := s.Snapshot.Books.Unread; n > 0 {
		s.Warnf("this leaves out %s that the store has not read yet", textfmt.Amount(n, "new message"))
	}
	for _, problem := range s.Problems() {
		s.Warnf("%s", problem)
	}
	s.WarnOfLeftOut()
}

// WarnOfLeftOut warns of failed messages that no search finds: those in queues that holdfast serve does not take, and
// those that a restore from a backup has lost.
func (s *Session) WarnOfLeftOut() {
	for _, warning := range s.Snapshot.LeftOut {
		s.Warnf("%s", render.Printable(warning))
	}
}

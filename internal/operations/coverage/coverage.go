// Package coverage records what a list or a search has read, and words every empty answer, so that "could not look"
// never reads as "nothing is there".
package coverage

import (
	"fmt"
	"slices"
	"strings"
)

// Scope records what was read to get an answer, and what was not (the "gaps"). Its zero value says that nothing was
// read.
type Scope struct {
	Read    []string `json:"read,omitempty"`     // names of queues, or phrases such as "the store"
	NotRead []string `json:"not_read,omitempty"` // a phrase for each gap, such as a limit that was reached
}

// AddRead records places that were read.
func (s *Scope) AddRead(places ...string) { s.Read = appendNew(s.Read, places) }

// AddGap records what was not read.
func (s *Scope) AddGap(gaps ...string) { s.NotRead = appendNew(s.NotRead, gaps) }

// AddGapIf is AddGap with a condition.
func (s *Scope) AddGapIf(missed bool, gap string) {
	if missed {
		s.AddGap(gap)
	}
}

func appendNew(list, more []string) []string {
	for _, text := range more {
		if !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

// Complete reports whether an empty answer proves that there is nothing.
func (s Scope) Complete() bool { return len(s.Read) > 0 && len(s.NotRead) == 0 }

// Question is what somebody has looked for.
type Question uint8

// The questions.
const (
	Failures Question = iota // any failed message
	Matches                  // the messages that a filter selects
	Findings                 // the problems that holdfast doctor looks for
	Parked                   // the messages in failure queues, if messages may also be failing elsewhere
)

// Messages returns the question that a list of messages answers, with or without a filter.
func Messages(filtered bool) Question {
	if filtered {
		return Matches
	}
	return Failures
}

// Empty words an empty answer, in lower case and without a full stop. The caller lists the gaps below it.
func (s Scope) Empty(q Question) string {
	var text string
	switch {
	case len(s.Read) == 0:
		return "nothing was found, because nothing was read"
	case q == Findings:
		text = "nothing found; looked at: " + strings.Join(s.Read, ", ")
	case q == Matches:
		text = "nothing matches in " + s.places()
	case q == Parked && s.Complete():
		text = "nothing is parked in " + s.places()
	case s.Complete():
		text = "no failed messages in " + s.places()
	default:
		text = "nothing was found in " + s.places()
	}
	if !s.Complete() {
		text += ", but not everything was read"
	}
	return text
}

// places names what was read, or counts it if the names would be too many.
func (s Scope) places() string {
	const maxNames = 3
	if len(s.Read) > maxNames {
		return fmt.Sprintf("%d queues", len(s.Read))
	}
	return strings.Join(s.Read, ", ")
}

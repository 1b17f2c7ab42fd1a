package triage

import (
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// Unchecked counts the messages that a filter could not judge, because a body or a value could not be read or compared.
// Neither the filter nor its negation selects them.
type Unchecked struct {
	Count int    `json:"count"`
	Cause string `json:"cause"` // up to three, for people
}

func (u *Unchecked) add(more Unchecked) {
	u.Count += more.Count
	u.Cause = unchecked.JoinCauses(u.Cause, more.Cause)
}

// String returns a warning, or "" if there are no such messages.
func (u Unchecked) String() string {
	if u.Count == 0 {
		return ""
	}
	return "the filter leaves out " + textfmt.Count(u.Count, "message") + " that it could not check: " + u.Cause
}

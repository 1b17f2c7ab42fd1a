package storesession

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// StatusLine is the status of the store in --output json.
type StatusLine struct {
	LineType
	failures.Status
	Balanced *bool    `json:"balanced,omitempty"`
	Partial  bool     `json:"partial,omitempty"` // the user has only some queues
	Warnings []string `json:"warnings,omitempty"`
}

// StatusLine returns the snapshot with these warnings.
func (d *Session) StatusLine(troubles []string) StatusLine {
	line := StatusLine{LineType: LineType{"status"}, Status: d.Snapshot.Status, Partial: !d.Snapshot.Whole, Warnings: troubles}
	if d.Snapshot.Whole {
		line.Balanced = new(d.Snapshot.Books.Balanced())
	}
	return line
}

// CountersText shows the counters, and says whether they add up.
func (d *Session) CountersText() string {
	if !d.Snapshot.Whole {
		return "You see only your queues. The store's counters need a role for all queues."
	}
	b := d.Snapshot.Books
	parts := AppendCount(AppendCount(StateCounts(b.States), "unread", b.Unread), "removed", b.Removed)
	verdict := "The counters add up."
	if !b.Balanced() {
		verdict = "The counters do NOT add up."
	}
	return fmt.Sprintf("Store: arrived %s = %s. %s", textfmt.Number(b.Arrived), cmp.Or(strings.Join(parts, " + "), "0"), verdict)
}

// Problems returns the reasons why the store may be incomplete, or will lose something.
func (d *Session) Problems() (all []string) {
	for _, trouble := range d.Snapshot.Troubles {
		all = append(all, render.Printable(trouble))
	}
	return all
}

// WarnIfIncomplete warns of unread messages and of problems that may leave gaps in a list.
func (d *Session) WarnIfIncomplete() {
	if n := d.Snapshot.Books.Unread; n > 0 {
		d.Warnf("this leaves out %s that the store has not read yet", textfmt.Amount(n, "new message"))
	}
	for _, trouble := range d.Problems() {
		d.Warnf("%s", trouble)
	}
	d.WarnOfLeftOut()
}

// WarnOfLeftOut warns of what serve does not take.
func (d *Session) WarnOfLeftOut() {
	for _, warning := range d.Snapshot.LeftOut {
		d.Warnf("%s", render.Printable(warning))
	}
}

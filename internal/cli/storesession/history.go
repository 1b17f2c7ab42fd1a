package storesession

import (
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// ListEvents prints events of the audit log.
func (d *Session) ListEvents(events []failures.Event) {
	t := render.Table{Headers: []string{"TIME", "WHO", "WHAT", "ON", "COUNT", "WHY"}}
	for _, e := range events {
		d.EmitIfJSON(struct {
			LineType
			failures.Event
		}{LineType{"event"}, e})
		if e.Detail != "" && !strings.HasPrefix(e.Detail, "hash ") { // a plan has one hash, and plan show prints it
			e.Why = strings.TrimSpace(e.Why + " (" + e.Detail + ")")
		}
		t.AddRow(render.Timestamp(e.At), e.Actor, e.Action, render.UnlessZero("plan ", e.Plan)+render.UnlessZero("group ", e.Group), render.UnlessZero("", e.Count), e.Why)
	}
	defer func(width int) { d.Width = width }(d.Width)
	d.Width = 0 // people come here for the reason, so it is never cut
	d.PrintRows(t)
}

// PrintHistory ends the page of a group or a message.
func (d *Session) PrintHistory(events []failures.Event) {
	if !d.JSON() {
		defer d.Notef("")
		if len(events) > 0 {
			d.Printf("")
		}
	}
	d.ListEvents(events)
}

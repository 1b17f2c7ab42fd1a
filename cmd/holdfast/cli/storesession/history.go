package storesession

import (
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
)

// ListEvents prints events of the audit log.
func (s *Session) ListEvents(events []failures.Event) {
	t := render.Table{Headers: []string{"TIME", "WHO", "WHAT", "ON", "COUNT", "WHY"}}
	for _, e := range events {
		s.EmitIfJSON(struct {
			LineType
			failures.Event
		}{LineType{"event"}, e})
		isPlanHash := strings.HasPrefix(e.Detail, "hash ") // left out, because holdfast plan show prints a plan's hash
		if e.Detail != "" && !isPlanHash {
			e.Why = strings.TrimSpace(e.Why + " (" + e.Detail + ")")
		}
		subject := render.UnlessZero("plan ", e.Plan) + render.UnlessZero("group ", e.Group)
		t.AddRow(render.Timestamp(e.At), e.Actor, e.Action, subject, render.UnlessZero("", e.Count), e.Why)
	}
	// People read the audit log for the reasons, so do not cut this table to the terminal's width.
	terminalWidth := s.Width
	defer func() { s.Width = terminalWidth }()
	s.Width = 0
	s.PrintRows(t)
}

// PrintHistory prints the audit events that end the output about one group or message. In text, blank lines set them
// apart.
func (s *Session) PrintHistory(events []failures.Event) {
	if !s.JSON() {
		defer s.Notef("")
		if len(events) > 0 {
			s.Printf("")
		}
	}
	s.ListEvents(events)
}

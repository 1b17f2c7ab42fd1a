package console

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This section decides how a queue looks in a table: its rank, its colour, and the one thing that its row says. A tone
// is a colour: bad, warn, dim or good.
//
// A bad state, such as "stuck", may be normal for a while. A server (holdfast serve) measures how long the messages
// wait. Once that is too long, the state is due: it is an incident, and needs a person.

// hasUnmeasuredWait is true if the broker gives a backlog, but no server measures the wait. The state of such a queue
// would never become due.
func hasUnmeasuredWait(s *queuestate.Status) bool { return s.WaitSeconds < 0 && s.Backlog >= 0 }

// looksUnwell reports whether the state is an incident, or may become one.
func looksUnwell(s *queuestate.Status) bool {
	return !s.Muted && !s.State.Well() && s.State != queuestate.Unknown
}

// countsFailedMessages is true if the reason of the state is a number of dead letters or of held messages.
func countsFailedMessages(s *queuestate.Status) bool {
	if s.NewDeadLetters {
		return true
	}
	return s.Holding && s.HeldAfterLastAttempt() > 0
}

// needsPerson reports whether the state is due, or looks bad and has no server that could make it due.
func needsPerson(s *queuestate.Status) bool { return s.Due || (looksUnwell(s) && hasUnmeasuredWait(s)) }

// hasUnknownState is true for a watched queue of which neither the state nor the wait is known.
func hasUnknownState(s *queuestate.Status) bool {
	return s.State == queuestate.Unknown && s.Watched && s.WaitSeconds < 0
}

// stateTone is the colour of a state. Only a state that is due can be red.
func stateTone(s queuestate.Status) string {
	switch {
	case s.Due && s.State != queuestate.Paused && s.State != queuestate.FallingBehind:
		return "bad"
	case needsPerson(&s), hasUnknownState(&s), s.State == queuestate.Paused:
		return "warn"
	case s.State == queuestate.Flowing && s.Watched:
		return "good"
	}
	return "dim"
}

// The ranks order the rows, the most urgent first.
const (
	rankDue            = iota // its state needs a person
	rankOtherIncident         // something else does, such as a finding of the doctor
	rankPausedOrUnseen        // it is paused, or its state is unknown
	rankNotDue                // it has a problem that may still be normal
	rankWell
	rankUnwatched
)

func (q queueStatus) rank() int {
	s := q.Status
	switch {
	case s == nil:
		return rankWell
	case !s.Watched:
		return rankUnwatched
	case needsPerson(s):
		return rankDue
	case len(q.incidents) > 0:
		return rankOtherIncident
	case s.State == queuestate.Paused, hasUnknownState(s):
		return rankPausedOrUnseen
	case looksUnwell(s), q.Hold.Held > 0:
		return rankNotDue
	}
	return rankWell
}

// compareUrgency orders queues by their rank, and those with a problem by how bad it is. Queues that are well compare
// as equal, so a stable sort keeps them in the order of their failed messages.
func compareUrgency(a, b *queueStatus) int {
	if a.rank() != b.rank() || a.rank() >= rankWell {
		return a.rank() - b.rank()
	}
	return cmp.Or(
		slices.Index(tonesWorstFirst, a.RowSummary().Tone)-slices.Index(tonesWorstFirst, b.RowSummary().Tone),
		a.Status.State.Rank()-b.Status.State.Rank(),
		cmp.Compare(b.Status.WaitSeconds, a.Status.WaitSeconds),
		cmp.Compare(b.Failed, a.Failed),
	)
}

var tonesWorstFirst = []string{"bad", "warn", "dim", "good"}

// rowSummary is what a queue's row says about it.
type rowSummary struct {
	Label, Tone string // a word or two, such as the state, and its colour
	Text, Error string // a sentence, and the error of its messages; both may be empty
	Due         bool   // it needs a person; otherwise the text is grey
}

// RowSummary picks the most important thing that is known of the queue.
func (q queueStatus) RowSummary() rowSummary {
	s := q.Status
	switch {
	case s == nil:
		return rowSummary{Text: truncate(200, q.Trouble)}
	case !s.Watched:
		return rowSummary{Label: "not watched", Tone: "dim"}
	case needsPerson(s):
		return q.summaryOfState()
	case q.Hold.Held > 0 && s.State != queuestate.Paused:
		return q.summaryOfHold()
	case len(q.incidents) > 0:
		inc := q.incidents[0]
		return rowSummary{Label: inc.Label(), Tone: "warn", Text: incidentText(inc), Due: true}
	}
	return q.summaryOfState()
}

func (q queueStatus) summaryOfState() rowSummary {
	s := q.Status
	c := rowSummary{Label: s.State.Label(), Tone: stateTone(*s), Text: s.Remark, Error: cmp.Or(q.newGroupTitle, q.Hold.Error), Due: needsPerson(s)}
	if s.BrakedBy != "" {
		c.Label = incident.Label(incident.Braked) // its consumer has paused itself, because most messages fail
	}
	if s.State == queuestate.Failing && len(s.Causes) > 0 { // the errors that its consumers report
		c.Error = cmp.Or(c.Error, s.Causes[0].Type)
	}
	firstWarning := cmp.Or(s.Warnings...)
	switch {
	case countsFailedMessages(s) && c.Error != "" && !s.Muted:
		// The text would be a second count beside the column "Failed".
		c.Text = ""
	case s.State.Well():
		settings := strings.Join(s.Control.Settings(), ", ") // such as a rate limit
		c.Text = capitalize(cmp.Or(truncate(90, q.Trouble), firstWarning, settings))
	case s.Muted && slices.Contains(s.Control.Muted, s.State):
		c.Text = joinSentences(c.Text, "This state is muted")
	case s.Muted: // it raises no alarm, although nobody has muted this state
		c.Text = capitalize(cmp.Or(firstWarning, s.Remark))
	}
	return c
}

// summaryOfHold describes a queue by its held messages.
func (q queueStatus) summaryOfHold() rowSummary {
	c := rowSummary{Label: incident.Held, Tone: "dim", Text: textfmt.Amount(q.Hold.Held, "held message"), Error: q.Hold.Error, Due: len(q.incidents) > 0}
	if s := q.Status; looksUnwell(s) {
		c.Label = s.State.Label()
		c.Text = joinSentences(s.Remark, "It has "+c.Text)
	}
	if c.Due {
		c.Tone = "warn"
	}
	return c
}

// joinSentences takes sentences without their full stops. The first may be empty.
func joinSentences(first, second string) string {
	if first == "" {
		return second
	}
	return first + ". " + second
}

// incidentText returns the summary of an incident, for a row or a page that names only the source queue. If the
// incident is about a failure queue, the text begins with that queue's name.
func incidentText(inc incident.Incident) string {
	text := inc.Summary()
	if inc.Place != "" {
		text = inc.Place + ": " + text
	}
	if inc.Unchecked {
		return "Last known: " + text
	}
	return text
}

func formatWait(seconds int64) string {
	if seconds < 0 {
		return "unknown"
	}
	return advice.FormatDuration(time.Duration(seconds) * time.Second)
}

// waitTrend draws a queue's longest wait in each minute of the last hour, as a small line. Its scale reaches at least
// the queue's max wait, so that a harmless wait looks flat. An unknown minute is a gap.
func waitTrend(s *queuestate.Status) template.HTML {
	if !slices.ContainsFunc(s.RecentWaits, func(wait int64) bool { return wait >= 0 }) {
		return ""
	}
	peak := slices.Max(s.RecentWaits)
	top := max(peak, s.MaxWaitSeconds, 1)
	var path strings.Builder
	for i, wait := range s.RecentWaits {
		if wait < 0 {
			continue
		}
		// The drawing is 120 wide and 18 high: a minute takes 2 units, and the line stays 1 unit from the top and the
		// bottom.
		const minutes = 60
		x := 2 * (minutes - len(s.RecentWaits) + i)
		y := 17 - 16*wait/top
		if beginsLine := i == 0 || s.RecentWaits[i-1] < 0; beginsLine {
			fmt.Fprintf(&path, "M%d %d %d %[2]d", x, y, x+1) // a short stroke, so that a single minute can be seen
		} else {
			fmt.Fprintf(&path, " %d %d", x+1, y)
		}
	}
	return template.HTML(fmt.Sprintf(`<svg class="trend" viewBox="0 0 120 18" role="img" aria-label="Waits of up to %s in the last hour"><path d="%s"/></svg>`, formatWait(peak), path.String()))
}

// replicaTone is the colour of one running consumer, by its last report.
func replicaTone(r queuestate.Replica) string {
	switch {
	case r.Silent:
		return "warn"
	case r.Label() == "consuming":
		return "dim"
	case slices.Contains([]string{"failing", "braked", "outage"}, string(r.Condition)):
		return "bad"
	}
	return "warn"
}

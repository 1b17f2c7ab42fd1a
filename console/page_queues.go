package console

import (
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file has the list of all queues: its order, and what each row says.

// queuesPage lists the source queues: those that services consume.
type queuesPage struct {
	Queues           []queueStatus    `json:"queues"`
	Places           []failures.Place `json:"places"` // the parked and dead-letter queues from which the store takes messages
	Warnings         []string         `json:"warnings,omitempty"`
	List             queueList        `json:"-"` // the rows of Queues that the page shows
	OnlyWatches      bool             `json:"-"` // holdfast serve raises alarms, but stores no messages
	NeedingAttention int              `json:"-"` // how many queues need attention
	WithFailures     int              `json:"-"` // how many have failed messages
	Uncounted        int              `json:"-"` // how many may have some that could not be counted

	// ParkFormBroker is a broker's name if the page has a form to look for a message that blocks a queue there. A
	// console without a failure store needs that form, because it lists no queue before the queue's first failure.
	ParkFormBroker string `json:"-"`
}

func showQueues(rc *requestContext) (page queuesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	page = queuesPage{Queues: s.queues, Places: status.Places}
	page.Warnings = slices.Concat(rc.cannotWriteWarnings(), rc.unwatchedNotes(rc.scopedStore))
	if err := rc.loadNewGroupTitles(s); err != nil {
		return page, err
	}
	page.List = newQueueList(&rc.params, s.queues)
	page.OnlyWatches = rc.onlyWatches()
	isCopyOfOneBroker := rc.isTemporary() && len(rc.Brokers) == 1
	if isCopyOfOneBroker && parking.Supports(rc.Brokers[0].Driver) && rc.user.Role() >= Operator {
		page.ParkFormBroker = rc.Brokers[0].Name
	}
	page.NeedingAttention = countRanked(s.queues, rankDue, rankOtherIncident, rankPausedOrUnseen)
	for _, q := range s.queues {
		switch {
		case q.Failed > 0:
			page.WithFailures++
		case q.Failed < 0: // unknown
			page.Uncounted++
		}
	}
	return page, nil
}

// HasUndrainedQueue is true if the messages of one of Places do not reach the store.
func (page queuesPage) HasUndrainedQueue() bool {
	return slices.ContainsFunc(page.Places, func(p failures.Place) bool { return !p.Drained || p.Trouble != "" })
}

// loadNewGroupTitles gives the row of a failing queue the title of a group of its stored messages that is new, back or
// growing. It reads no held messages, because a row takes their error from the example of serve's count.
func (rc *requestContext) loadNewGroupTitles(s *snapshot) error {
	if rc.isAPI || !slices.ContainsFunc(s.queues, func(q queueStatus) bool { return q.Waiting > 0 }) {
		return nil
	}
	groups, err := rc.scopedStore.Groups.NewFirst(rc.ctx, "", consideredGroups)
	var all []advisedGroup
	for _, g := range groups.Groups {
		all = append(all, advisedGroup{Group: g})
	}
	rc.addSplitValues(all)
	setNewGroupTitles(s.queues, all)
	return err
}

const (
	queuesPerPage     = 100
	minOverviewQueues = 8 // the overview shows this many even if they are well
)

// queueList is the rows of a table of queues. Its filter and its order are in the URL, so they survive the page's
// updates.
type queueList struct {
	Rows           []queueStatus
	Match, Sort    string // the parameters: words that a row must have, and a key of queueOrders
	Total, Matched int    // how many queues there are, and how many have those words
	Next           int    // the first row of the next page, or 0
	ShowsBrokers   bool   // the queues are on several brokers
	ShowsFailed    bool   // some queue has failed messages, or may have
}

type queueOrder func(a, b queueStatus) int

var queueOrders = map[string]queueOrder{
	"name": func(a, b queueStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	},
	"failed":  func(a, b queueStatus) int { return cmp.Compare(b.Failed, a.Failed) },
	"wait":    largestFirst(func(s *queuestate.Status) int64 { return s.WaitSeconds }),
	"backlog": largestFirst(func(s *queuestate.Status) int64 { return s.Backlog }),
}

// largestFirst orders queues by a number of their state. Those without a state come last.
func largestFirst(number func(*queuestate.Status) int64) queueOrder {
	unknown := &queuestate.Status{WaitSeconds: incident.Unknown, Backlog: incident.Unknown}
	return func(a, b queueStatus) int {
		return cmp.Compare(number(cmp.Or(b.Status, unknown)), number(cmp.Or(a.Status, unknown)))
	}
}

func parseQueueOrder(name string) (queueOrder, error) {
	if order, known := queueOrders[name]; known {
		return order, nil
	}
	return nil, errors.ErrUnsupported // parseParam words the error that the user gets
}

// newQueueList filters, sorts and pages the queues, as the parameters say. all must have the most urgent first, which
// is the default order.
func newQueueList(p *params, all []queueStatus) queueList {
	list := queueList{Match: strings.TrimSpace(p.text("match")), Sort: p.text("sort"), Total: len(all)}
	words := strings.Fields(strings.ToLower(list.Match))
	for _, q := range all {
		list.ShowsBrokers = list.ShowsBrokers || q.Broker != all[0].Broker
		list.ShowsFailed = list.ShowsFailed || q.Failed != 0 // negative if it is unknown
		if q.hasWords(words) {
			list.Rows = append(list.Rows, q)
		}
	}
	if order := parseParam(p, "sort", "name, wait, backlog or failed", parseQueueOrder); order != nil {
		slices.SortStableFunc(list.Rows, order)
	}
	list.Matched = len(list.Rows)
	from := int(min(p.number("from"), int64(list.Matched)))
	to := min(from+queuesPerPage, list.Matched)
	if to < list.Matched {
		list.Next = to
	}
	list.Rows = list.Rows[from:to]
	return list
}

// shortened returns the list for the overview: the first few queues, and all further ones that have an incident. A list
// that the user has filtered or sorted stays whole.
func (l queueList) shortened() queueList {
	if l.Match != "" || l.Sort != "" {
		return l
	}
	all := l.Rows
	l.Rows = nil
	l.Next = 0
	for i, q := range all {
		if i < minOverviewQueues || q.rank() <= rankOtherIncident {
			l.Rows = append(l.Rows, q)
		}
	}
	return l
}

// hasWords reports whether each of the lower-case words is in the queue's name, broker, team or state.
func (q queueStatus) hasWords(words []string) bool {
	if len(words) == 0 {
		return true
	}
	texts := []string{q.Name, q.Broker, q.RowSummary().Label}
	if q.Status != nil {
		texts = append(texts, q.Status.Team, string(q.Status.State))
	}
	text := strings.ToLower(strings.Join(texts, " "))
	for _, word := range words {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// countRanked counts the queues that have one of these ranks of urgency, such as [rankDue].
func countRanked(queues []queueStatus, ranks ...int) (n int) {
	for i := range queues {
		if slices.Contains(ranks, queues[i].rank()) {
			n++
		}
	}
	return n
}

// This section decides how a queue looks in a table: its rank, its colour, and the one thing that its row says. A tone
// is a colour: bad, warn, dim or good.
//
// A bad state, such as "stuck", may be normal for a while. A server (holdfast serve) measures how long the messages
// wait. Once that is too long, the state is due: it is an incident, and needs a person.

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

// hasUnknownState is true for a watched queue of which neither the state nor the wait is known.
func hasUnknownState(s *queuestate.Status) bool {
	return s.State == queuestate.Unknown && s.Watched && s.WaitSeconds < 0
}

// stateTone is the colour of a state. Only a state that is due can be red.
func stateTone(s queuestate.Status) string {
	switch {
	case s.Due && s.State != queuestate.Paused && s.State != queuestate.FallingBehind:
		return "bad"
	case s.Due, hasUnknownState(&s), s.State == queuestate.Paused:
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
	case s.Due:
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
	case s.Due:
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
	c := rowSummary{Label: s.State.Label(), Tone: stateTone(*s), Text: s.Remark, Error: cmp.Or(q.newGroupTitle, q.Hold.Error), Due: s.Due}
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
		remark := s.Remark
		if s.Holding && countsFailedMessages(s) { // it has serve's count of the hold, which may be older than the page's
			remark = ""
		}
		c.Text = joinSentences(remark, "It has "+c.Text)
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

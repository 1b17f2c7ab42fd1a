package console

import (
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file has the page of one group: its advice, its charts, and the actions on it.

// groupPage shows one group. It has the error, the messages, and what people have done about them. A group's messages
// are stored or held.
type groupPage struct {
	advisedGroup
	Waiting    int64            `json:"waiting"`           // its stored messages that are still failed
	Example    string           `json:"example,omitempty"` // the whole error of a recent message
	History    []failures.Event `json:"history"`           // from the audit log
	List       messageList      `json:"list"`
	Common     *columns.Common  `json:"common,omitempty"` // what the messages of List share; only for operators
	MayOperate bool             `json:"-"`                // the user operates at least one of its queues
	Movable    int64            `json:"-"`                // those of Waiting that the user may edit or discard
	Replayable int64            `json:"-"`                // Movable, and the held messages that the user may replay
	Answer     failed.Answer    `json:"-"`                // counts its failed messages
	Sample     errorSample      `json:"-"`
	Plans      []planPage       `json:"-"` // its open replays and discards, and one that has just ended

	comparedFields map[int64]map[string]string // the fields of some messages, by number, from which Common is made
	hasUncompared  bool                        // more messages may match than comparedFields has
}

func showGroup(rc *requestContext) (groupPage, error) {
	id := rc.r.PathValue("group")
	page, err := loadGroupPage(rc, id)
	if err == nil && page.ID != id { // the path has a prefix of the id, or a group that was joined to another
		return loadGroupPage(rc, page.ID)
	}
	return page, err
}

func loadGroupPage(rc *requestContext, id string) (page groupPage, err error) {
	ofGroup := failures.Filter("").And("group", id)
	var stillFailed failed.GroupList // the group with only its failed messages; empty if it has none
	var s *snapshot
	lister := rc.failedLister(nil)
	var operated failures.Group // the group within the queues that the user operates

	readGroup := func() (err error) {
		page.Group, err = rc.scopedStore.Groups.Get(rc.ctx, id)
		rc.addSplitValue(&page.Group)
		return err
	}
	readSnapshot := func() (err error) { // for the advice
		s, _, err = rc.loadSnapshot()
		return err
	}
	readStillFailed := func() (err error) {
		stillFailed, err = lister.Groups(rc.ctx, failed.GroupQuery{Filter: ofGroup, Limit: 1})
		return err
	}
	readPlans := func() (err error) {
		if !rc.isAPI {
			page.Plans, err = rc.recentPlans(time.Now(), func(p *failures.Plan) bool { return p.Groups[id] > 0 })
		}
		return err
	}
	readOperated := func() (err error) {
		operated, err = rc.storeFor(Operator).Groups.Get(rc.ctx, id)
		page.MayOperate = err == nil // the group is not found if the user operates none of its queues
		return nil
	}
	readHistory := func() error {
		const maxEvents = 8
		history, err := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Group: id}, failures.Paging{Size: maxEvents})
		page.History = history.Items
		return err
	}
	readMessages := func() (err error) {
		page.List, err = rc.listMessages(lister, ofGroup, func(l *messageList) error { return page.addExampleAndFields(rc, ofGroup, l) })
		page.List.Scope.AddRead("this group")
		return err
	}
	// The functions take turns, so that their queries share round trips. They never run at once.
	err = sqldb.Together(rc.ctx, readGroup, readSnapshot, readStillFailed, readPlans, readOperated, readHistory, readMessages)
	if err != nil {
		return page, err
	}

	// The page counts only the messages that are still failed, also by queue and by reason.
	for _, g := range rc.newGroupList(s.advisor.WithFilter(ofGroup), ofGroup, stillFailed).Failures { // at most one
		page.Advice = g.Advice
		page.Waiting = g.Count - g.Held
		page.Held = g.Held
		page.heldExamples = g.heldExamples
		page.Queues = g.Queues
		page.Reasons = g.Reasons
	}
	if hasCard(page.Plans, page.Advice.Plan) { // the advice would only repeat that plan's card
		page.Advice = advice.Advice{}
	}
	// The title has a # for each part of the error that varies, and Blanks are the values behind them. They come from
	// all messages that the group ever had, so they are taken from the view of the queues that the user operates.
	page.Blanks = operated.Blanks
	page.Movable = page.Waiting // for the disabled buttons that a reader sees
	if page.MayOperate {
		page.Movable = operated.States[failures.Waiting]
	}
	page.Answer = stillFailed.Answer
	page.Replayable = page.Movable
	for _, example := range page.heldExamples {
		if rc.canOperate(example.Source.Broker, example.Source.Queue) {
			page.Replayable += example.Count
		}
	}
	if page.MayOperate && page.comparedFields != nil {
		hasMore := page.hasUncompared || int64(len(page.comparedFields)) < page.List.Count.N
		page.Common = columns.Compare(page.comparedFields, hasMore)
	}
	return page, nil
}

// addExampleAndFields reads an example of the error, and the fields from which Common is made.
func (page *groupPage) addExampleAndFields(rc *requestContext, ofGroup failures.Filter, l *messageList) error {
	return sqldb.Together(rc.ctx, func() error {
		return page.addExample(rc, ofGroup, l.Messages)
	}, func() (err error) {
		if !l.MayOperate || len(l.Messages) == 0 {
			return nil
		}
		page.comparedFields, page.hasUncompared, err = rc.sampleValues(l)
		if errors.Is(err, failures.ErrNotFound) { // the user operates only other queues
			return nil
		}
		return err
	})
}

// addExample takes Example and Sample from the first of these messages that is not large. An open page is fetched again
// and again, and would load a large one each time.
func (page *groupPage) addExample(rc *requestContext, ofGroup failures.Filter, among []failures.Summary) error {
	i := slices.IndexFunc(among, func(m failures.Summary) bool { return m.Size <= failures.MaxEdit })
	if i < 0 {
		return nil
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return err
	}
	thatMessage := andNumber(ofGroup.And("state", "all"), "number", among[i].Number)
	return rc.scopedStore.Messages.Each(rc.ctx, thatMessage, func(_ int64, stored *broker.Stored) error {
		m := maskMessage(failures.Message{Summary: among[i], Stored: stored}, &status)
		page.Example = m.failure
		page.Sample = rc.sampleOfMessage(&m)
		return nil
	})
}

// advisedGroup is a group as the console shows it: with advice on what to do, and with its held messages.
type advisedGroup struct {
	failures.Group
	Advice advice.Advice `json:"advice,omitzero"`

	// Held is how many of Count are held. Pages count those, and the API does not.
	Held int64 `json:"-"`

	heldExamples []failures.HeldExample
}

// Resolved reports whether somebody has marked the group as resolved, and it has not failed again since (Back).
func (g advisedGroup) Resolved() bool { return !g.ResolvedAt.IsZero() && !g.Back }

// CountLastDay counts the messages that have failed within 24 hours.
func (g advisedGroup) CountLastDay() (n int64) {
	for _, inHour := range g.Hours {
		n += inHour
	}
	return n
}

// Name is the group's whole title. It prefers Headline, which has the values that all its messages share in place of
// the # signs of Title.
func (g advisedGroup) Name() string { return cmp.Or(g.Headline, g.Title, "(no error)") }

// isPlanned is true if an open replay or discard has the group's messages, so that no other plan can take them.
func (g advisedGroup) isPlanned() bool { return g.Advice.Plan != 0 }

// IsOnlyHeld is true if the store has none of the group's failed messages, and so may have no page for it.
func (g advisedGroup) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Page returns the link to the group's page. A group that has only held messages may have no page. Its link leads to
// the group's card on the page of the first queue that holds some.
func (g advisedGroup) Page() string {
	if g.IsOnlyHeld() {
		return incident.Source(g.heldExamples[0].Source).Link() + "#g" + g.ID
	}
	return "failures/" + g.ID
}

// QueuePage returns the link to the group's queue. It is empty unless the group fails in exactly one known queue.
func (g advisedGroup) QueuePage() string {
	if sources := g.sources(); len(sources) == 1 && sources[0].Queue != "" {
		return sources[0].Link()
	}
	return ""
}

// sources returns the queues in which the group's messages have failed. Spans has an entry for each.
func (g advisedGroup) sources() (all []incident.Source) {
	for source := range g.Spans {
		all = append(all, incident.Source(source))
	}
	return all
}

// The urgencies of a group, from the least to the most urgent.
const (
	urgencyMuted     = iota
	urgencyDormant   // resolved, or without a failure in the last 24 hours
	urgencyRecurring // an old group that still gets messages
	urgencyHigh      // new, back after it was resolved or emptied, or growing
)

func (g advisedGroup) urgency() int {
	switch {
	case g.Muted:
		return urgencyMuted
	case g.Resolved():
		return urgencyDormant
	case g.New || g.Back || g.Growing:
		return urgencyHigh
	case g.CountLastDay() > 0:
		return urgencyRecurring
	}
	return urgencyDormant
}

// sortByUrgency puts the most urgent group first, and the largest among those that are equally urgent.
func sortByUrgency(groups []advisedGroup) {
	slices.SortStableFunc(groups, func(a, b advisedGroup) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
}

func (rc *requestContext) addSplitValues(groups []advisedGroup) {
	for i := range groups {
		rc.addSplitValue(&groups[i].Group)
	}
}

// addSplitValue completes the headline of a group that was made by splitting another one by a field (PartBy), such as
// body.currency. It adds the field's value. That value comes from a message's content, so only operators get it.
func (rc *requestContext) addSplitValue(g *failures.Group) {
	if g.PartBy != "" && rc.user.Role() >= Operator {
		_ = rc.storeFor(Operator).Groups.ShowValue(rc.ctx, g) // without the value, the headline stays as it is
	}
}

// This section draws when the messages of a group have failed.

// sparklineStep is how many minutes one bar of a sparkline covers. A sparkline is the small chart in a group's row.
const sparklineStep = 5

// sparkline draws a group's failures of the last two hours. A bar's height goes by the cube root of its count, so that
// 5 can be seen beside 500.
func sparkline(g advisedGroup, peak int64) template.HTML {
	var path strings.Builder
	all := sparklineBuckets(&g.Group)
	for i, n := range all {
		// The drawing is 18 high, and has a bar every 5 units. An empty bar is 1 high, and the others are 3 to 17.
		height := 1.0
		if n > 0 {
			height = max(3, math.Round(17*math.Cbrt(float64(n)/float64(peak))))
		}
		fmt.Fprintf(&path, "M%d 18v-%.0f", 2+5*i, height)
	}
	return template.HTML(fmt.Sprintf(`<svg class="spark" viewBox="0 0 119 18" role="img" aria-label="%d in the last 2 hours, %d in the last %d minutes"><path d="%s"/></svg>`,
		sumCounts(all), all[len(all)-1], sparklineStep, path.String()))
}

// sparklinePeak returns the highest bar of all groups in a list, so that their sparklines share one scale.
func sparklinePeak(list []advisedGroup) (most int64) {
	for i := range list {
		most = max(most, slices.Max(sparklineBuckets(&list[i].Group)))
	}
	return most
}

// sparklineBuckets returns the group's failures for each bar, the oldest first.
func sparklineBuckets(g *failures.Group) (all []int64) {
	for minutes := range slices.Chunk(g.Minutes[:], sparklineStep) {
		all = append(all, sumCounts(minutes))
	}
	return all
}

func sumCounts(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// barChart is the chart on a group's page: its failures by the minute or by the hour.
type barChart struct {
	Unit      string // "minute" or "hour"
	Peak, Now int64  // the highest count, and that of the current minute or hour
	Bars      []chartBar
	Width     float64 // of a bar, in percent of the chart
	From, To  time.Time
}

type chartBar struct {
	X         float64 // in percent of the chart
	Y, Height int64   // in pixels
	N         int64   // failures
	At        time.Time
}

// newBarChart shows 30 minutes, two hours or a day: the shortest that includes the group's beginning, or else the day.
// It returns nil if the group had no failure in that time.
func newBarChart(g failures.Group) *barChart {
	c := barChart{Unit: "minute"}
	counts := g.Minutes[:] // the last two hours
	step := time.Minute
	switch age := time.Since(g.FirstAt); {
	case age < 25*time.Minute: // the chart then begins at least five minutes before the group does
		counts = counts[len(counts)-30:]
	case age > 2*time.Hour:
		c.Unit = "hour"
		counts = g.Hours[:]
		step = time.Hour
	}
	c.Peak = slices.Max(counts)
	c.Now = counts[len(counts)-1]
	if c.Peak == 0 {
		return nil
	}
	const height, minBarHeight = 80, 2
	const barShare = 86 // percent of its column; the rest is the gap
	c.To = time.Now().Truncate(step)
	c.Width = barShare / float64(len(counts))
	c.From = c.To.Add(-time.Duration(len(counts)-1) * step)
	for i, n := range counts {
		if n <= 0 {
			continue
		}
		barHeight := max(minBarHeight, n*height/c.Peak)
		c.Bars = append(c.Bars, chartBar{
			X: 100 * float64(i) / float64(len(counts)), Y: height - barHeight, Height: barHeight,
			N: n, At: c.From.Add(time.Duration(i) * step),
		})
	}
	return &c
}

// These handlers let an operator join two groups that have one cause, and split a group that hides several.

func joinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error {
		return rc.scopedStore.Groups.Join(rc.ctx, id, rc.params.text("to"), rc.whoAndWhy())
	})
}

// unjoinGroup undoes a join. The store calls that parting.
func unjoinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error { return rc.scopedStore.Groups.Part(rc.ctx, id, rc.whoAndWhy()) })
}

// splitGroup makes a group for each value of a field. Without a field, it splits by a varying part of the error: the
// group's title has a # for each such part, and the parameter "blank" says which one.
func splitGroup(rc *requestContext) (actionResult, error) {
	blank := int(rc.params.number("blank"))
	_, err := changeGroup(rc, func(id string) error {
		if field := strings.TrimSpace(rc.params.text("field")); field != "" {
			return rc.scopedStore.Groups.SplitBy(rc.ctx, id, field, rc.whoAndWhy())
		}
		return rc.scopedStore.Groups.Split(rc.ctx, id, blank, rc.whoAndWhy())
	})
	return actionResult{Location: "failures"}, err // to the list of groups, and not to this group's page
}

// changeGroup applies change to the group that the path names, and leads back to the group's page. It changes nothing
// after an invalid parameter, which [requestContext.handle] then reports.
func changeGroup(rc *requestContext, change func(id string) error) (actionResult, error) {
	g, err := rc.scopedStore.Groups.Get(rc.ctx, rc.r.PathValue("group"))
	if err != nil || rc.params.err != nil {
		return actionResult{}, err
	}
	// The path's id may differ from g.ID, as for a group that was joined to g. The change is for the path's group.
	err = change(rc.r.PathValue("group"))
	return actionResult{Location: fmt.Sprint("failures/", g.ID)}, err
}

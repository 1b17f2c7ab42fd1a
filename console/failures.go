package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
	"github.com/holdfast-mq/holdfast/triage"
)

// failure is a group with what to do about it.
type failure struct {
	failures.Group
	Advice advice.Advice `json:"advice,omitzero"`
}

// operates reports whether the person may see payloads of all these queues, and act on them.
func (v *visit) operates(queues ...string) bool {
	mine := v.as(Operator)
	return v.you.Role() >= Operator && !slices.ContainsFunc(queues, func(queue string) bool { return !mine.Has(queue) })
}

type failureList struct {
	Filter   failures.Filter `json:"filter"`
	Failures []failure       `json:"failures"`
	Total    int             `json:"total"`
	Messages failures.Count  `json:"messages"`
}

func (v *visit) failures(s *snapshot, f failures.Filter, limit int) (failureList, error) {
	groups, err := v.mine.Groups.List(v.ctx, f, limit)
	return newGroupList(s.advisor.WithFilter(f), f, groups), err
}

func newGroupList(advisor *advice.Advisor, f failures.Filter, groups failures.GroupList) failureList {
	l := failureList{Filter: f, Failures: []failure{}, Total: groups.Total, Messages: groups.Messages}
	for _, g := range groups.Groups {
		one := failure{Group: g, Advice: advisor.ForGroup(&g)}
		one.Blanks = nil
		l.Failures = append(l.Failures, one)
	}
	return l
}

type overviewPage struct {
	failureList
	// Top is the largest new failure, which the headline names.
	Top      *failure        `json:"top,omitempty"`
	Outages  []outage        `json:"outages,omitempty"`
	Held     int64           `json:"held"`
	Idle     []queue         `json:"idle,omitempty"` // have messages and no consumer; the most messages first
	Queues   []queue         `json:"queues"`
	Troubles []string        `json:"troubles,omitempty"`
	Status   failures.Status `json:"status"`

	// Recurring is the largest old failure that has happened within 24 hours, if there is no Top.
	Recurring *failure `json:"recurring,omitempty"`

	// Retrying is how many messages wait on rungs. It is only known on RabbitMQ.
	Retrying int64 `json:"retrying,omitempty"`

	// LastFailure is set if nothing waits.
	LastFailure time.Time `json:"last_failure,omitzero"`

	Whole bool `json:"-"`
}

// Stalled counts the messages of the idle queues.
func (page overviewPage) Stalled() (n int64) {
	for i := range page.Idle {
		n += page.Idle[i].Ready
	}
	return n
}

func showOverview(v *visit) (page overviewPage, err error) {
	s, status, err := v.situation()
	if err != nil {
		return page, err
	}
	troubles := append(status.Troubles(), outdated(s.queues)...)
	page = overviewPage{Outages: groupOutages(s.queues, status.At), Queues: s.queues, Troubles: troubles, Status: status, Retrying: v.onRungs(), Whole: v.mine.Whole()}
	for _, o := range page.Outages {
		page.Held += o.Held
	}
	page.Idle = slices.DeleteFunc(slices.Clone(s.queues), func(q queue) bool { return !q.stalled() })
	slices.SortStableFunc(page.Idle, func(a, b queue) int { return cmp.Compare(b.Ready, a.Ready) })
	const looked, shown = 50, 10 // one that is back or growing may be small
	groups, err := v.mine.Groups.NewFirst(v.ctx, "", looked)
	if err != nil {
		return page, err
	}
	page.failureList = newGroupList(s.advisor, "", groups)
	slices.SortStableFunc(page.Failures, func(a, b failure) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
	if page.Failures = page.Failures[:min(len(page.Failures), shown)]; page.Total == 0 {
		last, err := v.mine.Messages.List(v.ctx, "state:all", failures.Paging{Size: 1})
		for _, m := range last.Items {
			page.LastFailure = m.FailedAt
		}
		return page, err
	}
	switch first := &page.Failures[0]; first.urgency() {
	case pressing:
		page.Top = first
	case recurring:
		page.Recurring = first
	}
	return page, nil
}

// Resolved reports whether somebody has resolved the failure, and it has not come back.
func (f failure) Resolved() bool { return !f.ResolvedAt.IsZero() && !f.Back }

// Lately counts the messages that have failed within 24 hours.
func (f failure) Lately() (n int64) {
	for _, inHour := range f.Hours {
		n += inHour
	}
	return n
}

// The urgencies order the failures of the overview.
const (
	silenced = iota
	dormant
	recurring
	pressing
)

func (f failure) urgency() int {
	switch {
	case f.Muted:
		return silenced
	case f.Resolved():
		return dormant
	case f.New || f.Back || f.Growing:
		return pressing
	case f.Lately() > 0:
		return recurring
	}
	return dormant
}

func showFailures(v *visit) (failureList, error) {
	s, _, err := v.situation()
	if err != nil {
		return failureList{}, err
	}
	return v.failures(s, v.filter(), 200)
}

type failurePage struct {
	failure
	Waiting int64            `json:"waiting"`
	Example string           `json:"example,omitempty"` // the whole error of a recent message
	History []failures.Event `json:"history"`
	List    messageList      `json:"list"`
	May     bool             `json:"-"`
}

func showFailure(v *visit) (page failurePage, err error) {
	if page.Group, err = v.mine.Groups.Get(v.ctx, v.r.PathValue("group")); err != nil {
		return page, err
	}
	s, _, err := v.situation()
	if err != nil {
		return page, err
	}
	own := failures.Filter("").And("group", page.ID)
	waiting, err := v.failures(s, own, 1)
	if err != nil {
		return page, err
	}
	for _, f := range waiting.Failures {
		page.Advice, page.Waiting, page.Queues, page.Reasons = f.Advice, f.Count, f.Queues, f.Reasons
	}
	// The values come from all messages that the group ever had, and the part of the store knows whether they are all the person's.
	acting, err := v.as(Operator).Groups.Get(v.ctx, page.ID)
	page.Blanks, page.May = acting.Blanks, err == nil
	history, err := v.mine.Audit(v.ctx, failures.AuditFilter{Group: page.ID}, failures.Paging{Size: 8})
	if page.History = history.Items; err != nil {
		return page, err
	}
	if page.List, err = v.messages(own); err != nil {
		return page, err
	}
	page.Example = v.example(page.List.Messages)
	return page, nil
}

// example skips large messages, because the page is fetched again and again.
func (v *visit) example(among []failures.Summary) string {
	for _, small := range among {
		if small.Size <= failures.MaxEdit {
			m, err := v.mine.Messages.Get(v.ctx, small.Number)
			if err != nil {
				break
			}
			return triage.Failure(m.Stored)
		}
	}
	return ""
}

// optional returns nil if the request does not have the parameter.
func optional[T any](v *visit, name string, value T) *T {
	if !v.form.Has(name) {
		return nil
	}
	return &value
}

func (v *visit) changeGroup(change func(id string) error) (done, error) {
	g, err := v.mine.Groups.Get(v.ctx, v.r.PathValue("group"))
	if err != nil || v.bad != nil {
		return done{}, err
	}
	return done{Location: fmt.Sprint("failures/", g.ID)}, change(v.r.PathValue("group"))
}

func annotate(v *visit) (done, error) {
	a := failures.Annotation{
		Owner: optional(v, "owner", v.text("owner")), Note: optional(v, "note", v.text("note")), Link: optional(v, "link", v.text("link")),
		Resolved: optional(v, "resolved", v.flag("resolved")), Mute: optional(v, "mute", parsed(v, "mute", "a duration such as 8h", time.ParseDuration)),
	}
	return v.changeGroup(func(id string) error { return v.mine.Groups.Annotate(v.ctx, id, a, v.act()) })
}

func join(v *visit) (done, error) {
	return v.changeGroup(func(id string) error { return v.mine.Groups.Join(v.ctx, id, v.text("to"), v.act()) })
}

func part(v *visit) (done, error) {
	return v.changeGroup(func(id string) error { return v.mine.Groups.Part(v.ctx, id, v.act()) })
}

func split(v *visit) (done, error) {
	blank := int(v.number("blank"))
	_, err := v.changeGroup(func(id string) error { return v.mine.Groups.Split(v.ctx, id, blank, v.act()) })
	return done{Location: "failures"}, err
}

package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/triage"
)

type groupList struct {
	Filter   failures.Filter `json:"filter"`
	Failures []advisedGroup  `json:"failures"`
	Total    int             `json:"total"`
	Messages failures.Count  `json:"messages"`
	Next     int64           `json:"next,omitempty"`

	Unchecked triage.Unchecked `json:"unchecked,omitzero"`
	Warnings  []string         `json:"warnings,omitempty"` // as in messageList
	Scope     coverage.Scope   `json:"scope,omitzero"`

	// Unstored has the failed messages that the store does not have, if a program has asked for them.
	Unstored *unstored.Messages `json:"unstored,omitempty"`

	LacksHeld bool `json:"-"` // its counts may lack held messages
}

func (rc *requestContext) listGroups(ctx context.Context, s *snapshot, f failures.Filter, limit int) (groupList, error) {
	groups, err := rc.scopedStore.Groups.List(ctx, f, limit)
	l := newGroupList(s.advisor.WithFilter(f), f, groups)
	rc.showSplitValues(l.Failures)
	return l, err
}

func newGroupList(advisor *advice.Advisor, f failures.Filter, groups failures.GroupList) groupList {
	l := groupList{Filter: f, Failures: []advisedGroup{}, Total: groups.Total, Messages: groups.Messages, Unchecked: groups.Unchecked}
	for _, g := range groups.Groups {
		one := advisedGroup{Group: g, Advice: advisor.ForGroup(&g)}
		one.Blanks = nil
		l.Failures = append(l.Failures, one)
	}
	return l
}

func showGroups(rc *requestContext) (groupList, error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return groupList{}, err
	}
	// Groups are ordered by their size, which changes. So a page begins at a rank, and not at an id.
	page := rc.params.paging()
	from := int(min(page.From, math.MaxInt32-maxPageSize))
	groups, err := rc.scopedStore.Groups.List(rc.ctx, rc.params.filter(), from+cmp.Or(page.Size, 200))
	end := len(groups.Groups)
	groups.Groups = groups.Groups[min(from, end):]
	l := newGroupList(s.advisor.WithFilter(rc.params.filter()), rc.params.filter(), groups)
	rc.showSplitValues(l.Failures)
	l.Warnings = rc.listWarnings(&status)
	l.Scope = rc.listScope(&status)
	l.Scope.AddGapIf(l.Unchecked.Count > 0, coverage.Unchecked)
	l.Scope.AddGapIf(l.Messages.More, coverage.OutOfTime)
	if from < end && end < l.Total {
		l.Next = int64(end)
	}
	if err == nil && from == 0 {
		err = rc.addHeldIfFree(&l, s)
	}
	if err == nil && rc.isAPI && rc.params.flag("unstored") {
		l.Unstored, err = rc.findUnstored(s, l.Filter)
	}
	return l, err
}

type groupPage struct {
	advisedGroup
	Waiting    int64            `json:"waiting"`
	Example    string           `json:"example,omitempty"` // the whole error of a recent message
	History    []failures.Event `json:"history"`
	List       messageList      `json:"list"`
	Common     *columns.Common  `json:"common,omitempty"` // of the messages that List selects; only for operators
	MayOperate bool             `json:"-"`
	Movable    int64            `json:"-"` // those of Waiting that the person's plan would take
	Replayable int64            `json:"-"` // also the held ones
	Uncounted  bool             `json:"-"` // Replayable may lack some
	Sample     errorSample      `json:"-"`
	Plans      []planPage       `json:"-"`

	sample        map[int64]map[string]string
	samplePartial bool
}

func showGroup(rc *requestContext) (groupPage, error) {
	id := rc.r.PathValue("group")
	page, err := loadGroupPage(rc, id)
	if err == nil && page.ID != id { // it was shortened, or joined to another group
		return loadGroupPage(rc, page.ID)
	}
	return page, err
}

func loadGroupPage(rc *requestContext, id string) (page groupPage, err error) {
	own := failures.Filter("").And("group", id)
	var waiting groupList
	var acting failures.Group
	err = sqldb.Together(rc.ctx, func() (err error) {
		page.Group, err = rc.scopedStore.Groups.Get(rc.ctx, id)
		rc.showSplitValue(&page.Group)
		return err
	}, func() (err error) {
		waiting, err = adviseLargestGroup(rc, own)
		return err
	}, func() (err error) {
		if !rc.isAPI {
			page.Plans, err = rc.recentPlans(time.Now(), func(p *failures.Plan) bool { return p.Groups[id] > 0 })
		}
		return err
	}, func() (err error) {
		acting, err = rc.storeFor(Operator).Groups.Get(rc.ctx, id)
		page.MayOperate = err == nil
		return nil
	}, func() error {
		history, err := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Group: id}, failures.Paging{Size: 8})
		page.History = history.Items
		return err
	}, func() (err error) {
		page.List, err = rc.listMessages(own, func(l *messageList) error { return page.describeListed(rc, own, l) })
		page.List.Scope.AddRead("this group")
		return err
	})
	for _, f := range waiting.Failures {
		page.Advice = f.Advice
		page.Waiting = f.Count - f.Held
		page.Held = f.Held
		page.List.BesideHeld = f.Held > 0
		page.heldExamples = f.heldExamples
		page.Queues = f.Queues
		page.Reasons = f.Reasons
	}
	if hasCard(page.Plans, page.Advice.Plan) {
		page.Advice = advice.Advice{}
	}
	// The values come from all messages that the group ever had, and the scoped store knows whether they are all the
	// person's.
	page.Blanks = acting.Blanks
	page.Movable = page.Waiting
	if page.MayOperate {
		page.Movable = acting.States[failures.Waiting]
	}
	page.Uncounted = waiting.LacksHeld
	page.Replayable = page.Movable
	for _, e := range page.heldExamples {
		if rc.canOperate(e.Source.Broker, e.Source.Queue) {
			page.Replayable += e.Count
		}
	}
	if page.MayOperate && page.sample != nil {
		page.Common = columns.Compare(page.sample, page.samplePartial || int64(len(page.sample)) < page.List.Count.N)
	}
	return page, err
}

// Failed counts its stored and its held messages.
func (page groupPage) Failed() int64 { return page.Waiting + page.Held }

func adviseLargestGroup(rc *requestContext, f failures.Filter) (groupList, error) {
	var s *snapshot
	var groups failures.GroupList
	err := sqldb.Together(rc.ctx, func() (err error) {
		s, _, err = rc.loadSnapshot()
		return err
	}, func() (err error) {
		groups, err = rc.scopedStore.Groups.List(rc.ctx, f, 1)
		return err
	})
	if err != nil {
		return groupList{}, err
	}
	l := newGroupList(s.advisor.WithFilter(f), f, groups)
	err = rc.addHeldIfFree(&l, s)
	return l, err
}

// describeListed reads an example of the error, and the sample for Common.
func (page *groupPage) describeListed(rc *requestContext, own failures.Filter, l *messageList) error {
	return sqldb.Together(rc.ctx, func() error {
		return page.addExample(rc, own, l.Messages)
	}, func() (err error) {
		if !l.MayOperate || len(l.Messages) == 0 {
			return nil
		}
		page.sample, page.samplePartial, err = rc.sampleValues(l)
		if errors.Is(err, failures.ErrNotFound) { // the person is an operator of other queues
			return nil
		}
		return err
	})
}

// addExample skips large messages, because the page is fetched again and again.
func (page *groupPage) addExample(rc *requestContext, own failures.Filter, among []failures.Summary) error {
	i := slices.IndexFunc(among, func(m failures.Summary) bool { return m.Size <= failures.MaxEdit })
	if i < 0 {
		return nil
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return err
	}
	return rc.scopedStore.Messages.Each(rc.ctx, withNumber(own.And("state", "all"), "number", among[i].Number), func(_ int64, stored *broker.Stored) error {
		m := maskMessage(failures.Message{Summary: among[i], Stored: stored}, &status)
		page.Example = m.failure
		page.Sample = rc.sampleOfMessage(&m)
		return nil
	})
}

// optionalParam returns nil if the request does not have the parameter.
func optionalParam[T any](rc *requestContext, name string, value T) *T {
	if !rc.params.form.Has(name) {
		return nil
	}
	return &value
}

func changeGroup(rc *requestContext, change func(id string) error) (actionResult, error) {
	g, err := rc.scopedStore.Groups.Get(rc.ctx, rc.r.PathValue("group"))
	if err != nil || rc.params.err != nil {
		return actionResult{}, err
	}
	return actionResult{Location: fmt.Sprint("failures/", g.ID)}, change(rc.r.PathValue("group"))
}

func annotateGroup(rc *requestContext) (actionResult, error) {
	a := failures.Annotation{
		Owner: optionalParam(rc, "owner", rc.params.text("owner")), Note: optionalParam(rc, "note", rc.params.text("note")), Link: optionalParam(rc, "link", rc.params.text("link")),
		Resolved: optionalParam(rc, "resolved", rc.params.flag("resolved")), Mute: optionalParam(rc, "mute", parseParam(&rc.params, "mute", "a duration such as 8h", timetext.Duration)),
	}
	a.Team = optionalParam(rc, "team", rc.params.text("team"))
	return changeGroup(rc, func(id string) error { return rc.scopedStore.Groups.Annotate(rc.ctx, id, a, rc.whoAndWhy()) })
}

func joinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error {
		return rc.scopedStore.Groups.Join(rc.ctx, id, rc.params.text("to"), rc.whoAndWhy())
	})
}

func unjoinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error { return rc.scopedStore.Groups.Part(rc.ctx, id, rc.whoAndWhy()) })
}

func splitGroup(rc *requestContext) (actionResult, error) {
	blank := int(rc.params.number("blank"))
	_, err := changeGroup(rc, func(id string) error {
		if field := strings.TrimSpace(rc.params.text("field")); field != "" {
			return rc.scopedStore.Groups.SplitBy(rc.ctx, id, field, rc.whoAndWhy())
		}
		return rc.scopedStore.Groups.Split(rc.ctx, id, blank, rc.whoAndWhy())
	})
	return actionResult{Location: "failures"}, err
}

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

// This file has the list of groups. A group is the failed messages with one error, and the URLs and the JSON call it a
// failure.

// groupList is the groups of the messages that match a filter.
type groupList struct {
	Filter   failures.Filter `json:"filter"`
	Failures []advisedGroup  `json:"failures"`
	Total    int             `json:"total"`          // of the groups, also those that Failures leaves out
	Messages failures.Count  `json:"messages"`       // in all those groups
	Next     int64           `json:"next,omitempty"` // the rank at which the next page begins, or 0

	Unchecked triage.Unchecked `json:"unchecked,omitzero"` // messages that the filter could not judge
	Warnings  []string         `json:"warnings,omitempty"` // why the store may lack failed messages
	Scope     coverage.Scope   `json:"scope,omitzero"`     // what was read and what was not, so that an empty list is no false all-clear

	// Unstored has the failed messages that the store does not have, if a program has asked for them.
	Unstored *unstored.Messages `json:"unstored,omitempty"`

	LacksHeld bool `json:"-"` // the counts may lack messages that are held on a broker
}

func (rc *requestContext) listGroups(ctx context.Context, s *snapshot, f failures.Filter, limit int) (groupList, error) {
	groups, err := rc.scopedStore.Groups.List(ctx, f, limit)
	list := newGroupList(s.advisor.WithFilter(f), f, groups)
	rc.showSplitValues(list.Failures)
	return list, err
}

func newGroupList(advisor *advice.Advisor, f failures.Filter, groups failures.GroupList) groupList {
	list := groupList{Filter: f, Failures: []advisedGroup{}, Total: groups.Total, Messages: groups.Messages, Unchecked: groups.Unchecked}
	for _, g := range groups.Groups {
		advised := advisedGroup{Group: g, Advice: advisor.ForGroup(&g)}
		advised.Blanks = nil // the values behind each # are only shown to operators, on the group's own page
		list.Failures = append(list.Failures, advised)
	}
	return list
}

func showGroups(rc *requestContext) (groupList, error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return groupList{}, err
	}
	// Groups are ordered by their size, which changes. So a page begins at a rank, and not at an id. The store returns
	// all groups up to the end of the page, and those before the page are dropped.
	page := rc.params.paging()
	from := int(min(page.From, math.MaxInt32-maxPageSize))
	groups, err := rc.scopedStore.Groups.List(rc.ctx, rc.params.filter(), from+cmp.Or(page.Size, 200))
	end := len(groups.Groups)
	groups.Groups = groups.Groups[min(from, end):]
	list := newGroupList(s.advisor.WithFilter(rc.params.filter()), rc.params.filter(), groups)
	rc.showSplitValues(list.Failures)
	list.Warnings = rc.listWarnings(&status)
	list.Scope = rc.listScope(&status)
	list.Scope.AddGapIf(list.Unchecked.Count > 0, coverage.Unchecked)
	list.Scope.AddGapIf(list.Messages.More, coverage.OutOfTime)
	if from < end && end < list.Total {
		list.Next = int64(end)
	}
	if err == nil && from == 0 {
		err = rc.addHeldIfFree(&list, s)
	}
	if err == nil && rc.isAPI && rc.params.flag("unstored") {
		list.Unstored, err = rc.findUnstored(s, list.Filter)
	}
	return list, err
}

// groupPage shows one group: its error, its messages, and what people have done about it.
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
	Uncounted  bool             `json:"-"`                // Replayable may lack held messages
	Sample     errorSample      `json:"-"`
	Plans      []planPage       `json:"-"` // its open replays and discards, and one that has just ended

	sample        map[int64]map[string]string // the fields of some messages, by number, from which Common is made
	samplePartial bool                        // more messages may match than sample has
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
	own := failures.Filter("").And("group", id)
	var waiting groupList
	var acting failures.Group
	err = sqldb.Together(rc.ctx, func() (err error) {
		page.Group, err = rc.scopedStore.Groups.Get(rc.ctx, id)
		rc.showSplitValue(&page.Group)
		return err
	}, func() (err error) {
		waiting, err = loadAdvisedGroup(rc, own)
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

// loadAdvisedGroup returns a list with the one group that f names, with its advice and its held messages. It counts
// only messages that are still failed.
func loadAdvisedGroup(rc *requestContext, f failures.Filter) (groupList, error) {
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
	list := newGroupList(s.advisor.WithFilter(f), f, groups)
	err = rc.addHeldIfFree(&list, s)
	return list, err
}

// describeListed reads an example of the error, and the sample for Common.
func (page *groupPage) describeListed(rc *requestContext, ofGroup failures.Filter, l *messageList) error {
	return sqldb.Together(rc.ctx, func() error {
		return page.addExample(rc, ofGroup, l.Messages)
	}, func() (err error) {
		if !l.MayOperate || len(l.Messages) == 0 {
			return nil
		}
		page.sample, page.samplePartial, err = rc.sampleValues(l)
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
	return rc.scopedStore.Messages.Each(rc.ctx, withNumber(ofGroup.And("state", "all"), "number", among[i].Number), func(_ int64, stored *broker.Stored) error {
		m := maskMessage(failures.Message{Summary: among[i], Stored: stored}, &status)
		page.Example = m.failure
		page.Sample = rc.sampleOfMessage(&m)
		return nil
	})
}

// optionalParam returns a pointer to value, or nil if the request does not have the parameter.
func optionalParam[T any](rc *requestContext, name string, value T) *T {
	if !rc.params.form.Has(name) {
		return nil
	}
	return &value
}

// changeGroup applies change to the group that the path names, and leads back to the group's page. It changes nothing
// after an invalid parameter, which [requestContext.handle] then reports.
func changeGroup(rc *requestContext, change func(id string) error) (actionResult, error) {
	g, err := rc.scopedStore.Groups.Get(rc.ctx, rc.r.PathValue("group"))
	if err != nil || rc.params.err != nil {
		return actionResult{}, err
	}
	return actionResult{Location: fmt.Sprint("failures/", g.ID)}, change(rc.r.PathValue("group"))
}

// annotateGroup changes those notes of a group that the request has, and leaves the others.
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

// splitGroup makes a group for each value of a field, or else for each value behind one # of the group's title. The
// parameter "blank" says which #.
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

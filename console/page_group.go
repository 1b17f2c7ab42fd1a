package console

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// This file has the page of one group: its advice, its charts, and the actions on it.

// groupPage shows one group. It has the error, the messages, and what people have done about them. A group's messages
// are stored or held.
type groupPage struct {
	advisedGroup
	Waiting     int64            `json:"waiting"`           // its stored messages that are still failed
	Example     string           `json:"example,omitempty"` // the whole error of a recent message
	History     []failures.Event `json:"history"`           // from the audit log
	List        messageList      `json:"list"`
	Common      *columns.Common  `json:"common,omitempty"` // what the messages of List share; only for operators
	MayOperate  bool             `json:"-"`                // the user operates at least one of its queues
	Movable     int64            `json:"-"`                // those of Waiting that the user may edit or discard
	Replayable  int64            `json:"-"`                // Movable, and the held messages that the user may replay
	MayLackHeld bool             `json:"-"`                // Replayable may lack held messages
	Sample      errorSample      `json:"-"`
	Plans       []planPage       `json:"-"` // its open replays and discards, and one that has just ended

	comparedFields map[int64]map[string]string // the fields of some messages, by number, from which Common is made
	hasUncompared  bool                        // more messages may match than comparedFields has
}

// Failed counts its stored and its held messages.
func (page groupPage) Failed() int64 { return page.Waiting + page.Held }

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
	var stillFailed groupList   // the group with only its failed messages; empty if it has none
	var operated failures.Group // the group within the queues that the user operates

	readGroup := func() (err error) {
		page.Group, err = rc.scopedStore.Groups.Get(rc.ctx, id)
		rc.addSplitValue(&page.Group)
		return err
	}
	readStillFailed := func() (err error) {
		stillFailed, err = loadAdvisedGroup(rc, ofGroup)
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
		page.List, err = rc.listMessages(ofGroup, func(l *messageList) error { return page.addExampleAndFields(rc, ofGroup, l) })
		page.List.Scope.AddRead("this group")
		return err
	}
	// The functions take turns, so that their queries share round trips. They never run at once.
	err = sqldb.Together(rc.ctx, readGroup, readStillFailed, readPlans, readOperated, readHistory, readMessages)

	// The page counts only the messages that are still failed, also by queue and by reason.
	for _, g := range stillFailed.Failures { // at most one
		page.Advice = g.Advice
		page.Waiting = g.Count - g.Held
		page.Held = g.Held
		page.List.GroupHasHeld = g.Held > 0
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
	page.MayLackHeld = stillFailed.LacksHeld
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
	return page, err
}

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
	err = rc.addHeldIfCheap(&list, s)
	return list, err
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

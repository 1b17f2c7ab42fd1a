package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// A replay is one question. A yes makes the plan and starts it, unless its preview has something that the question lacked.

// targetLookWait is how long a yes waits for a server to look at the queues. Without that look, their risks are unknown.
const targetLookWait = 5 * time.Second

// questionOrigin is the page that has asked, and that shows the progress. Both parts may be empty.
type questionOrigin struct {
	incident.Source
	Group string
}

func (p *params) questionOrigin() questionOrigin { return questionOrigin{p.source(), p.text("group")} }

func (o questionOrigin) page(plan int64) string {
	switch {
	case o.Queue != "":
		return o.Link()
	case isGroupID(o.Group):
		return "failures/" + o.Group
	}
	return fmt.Sprint("plans/", plan)
}

func isGroupID(text string) bool {
	return text != "" && !slices.ContainsFunc([]byte(text), func(c byte) bool { return (c < '0' || c > '9') && (c < 'a' || c > 'f') })
}

type draftPage struct {
	Edit bool
	groupList
	Selects   string
	Sample    []failures.Summary
	Compared  map[int64]string
	Kind      failures.Kind
	Malformed int64
	Again     bool // it sends messages that were sent before
	Foreign   bool // Holdfast has not parked all of the messages
	Held      failures.HeldCount
	Holding   []queueStatus // its queues whose held messages it leaves alone
	Origin    questionOrigin

	// Unread are queues that may have more of its messages than the temporary copy.
	Unread []unreadQueue

	TakesMalformed bool // the link has asked for it, or there are no other messages
	takesHeld      bool

	Policy failures.Policy
	Admin  bool
	Once   string
}

// plannableFilter leaves out the states from which a plan takes nothing, so that the form counts what the plan will have.
func plannableFilter(r failures.Request) failures.Filter {
	if !r.Filter.Has("state") {
		return r.Filter
	}
	states, err := r.Filter.States()
	if err != nil { // the search reports it
		return r.Filter
	}
	f := r.Filter.Without("state")
	if slices.Contains(states, failures.Waiting) {
		f = f.And("state", string(failures.Waiting))
	}
	for _, state := range r.Again() {
		if slices.Contains(states, state) {
			f = f.And("state", string(state))
		}
	}
	if !f.Has("state") {
		return f.And("upto", "0")
	}
	return f
}

func showDraft(rc *requestContext) (page draftPage, err error) {
	r := planRequest(rc)
	r.Filter = plannableFilter(r)
	unread := rc.readBeforeQuestion(r)
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	page = draftPage{Kind: r.Kind, Policy: status.Policy, Admin: rc.user.Role() >= Admin, Once: randomID(), Again: len(r.Again()) > 0}
	page.Unread = unread
	page.Edit = wantsEdit(rc)
	page.Origin = rc.params.questionOrigin()
	page.takesHeld = r.Kind == failures.Replay && !page.Edit && status.ReplaysHeld
	if page.takesHeld {
		if page.Held, err = rc.scopedStore.Plans.CountHeld(rc.ctx, r.Filter); err != nil {
			return page, err
		}
	}
	page.Filter = r.Filter
	err = page.addStored(rc, s, status.At)
	if errors.Is(err, failures.ErrNotFound) && page.Held.Total > 0 { // all messages of its group are held
		err = nil
	}
	page.Selects = page.Filter.Describe(status.At)
	if err == nil {
		err = rc.addHeld(&page.groupList, s.advisor.WithFilter(page.Filter), page.Held)
	}
	page.TakesMalformed = rc.params.flag("malformed") || page.HasOnlyMalformed()
	page.addCautions(s.queues)
	return page, err
}

// addStored pins the filter, so that the plan takes no message that has arrived while the person was typing.
func (page *draftPage) addStored(rc *requestContext, s *snapshot, now time.Time) error {
	searching, _ := unchecked.Collect(rc.ctx)
	newest, err := rc.scopedStore.Messages.Search(searching, page.Filter, failures.Paging{Size: failures.Samples})
	if err != nil {
		return err
	}
	if len(newest.Items) > 0 {
		page.Filter = page.Filter.Pinned(now, newest.Items[0].Number)
	}
	page.Sample = newest.Items
	page.Compared, err = rc.comparedValues(page.Filter, page.Sample)
	if err != nil {
		return err
	}
	page.groupList, err = rc.listGroups(searching, s, page.Filter, 10)
	if err != nil {
		return err
	}
	return page.countMalformed(searching, rc.scopedStore)
}

// countMalformed asks the store again if there are more groups than the question shows.
func (page *draftPage) countMalformed(ctx context.Context, store *failures.Store) error {
	for _, g := range page.Failures {
		page.Malformed += g.Reasons[string(broker.ReasonMalformed)]
	}
	if page.Total == len(page.Failures) || page.Messages.More {
		return nil
	}
	others, err := store.Messages.Count(ctx, page.Filter+" -reason:"+failures.Filter(broker.ReasonMalformed))
	if err == nil && !others.More {
		page.Malformed = max(page.Messages.N-others.N, 0)
	}
	return err
}

// HasOnlyMalformed is true if a replay without the malformed messages would send nothing. That is usual after a bad
// release has answered 400 or 422 to everything.
func (page draftPage) HasOnlyMalformed() bool {
	return page.Malformed > 0 && page.Malformed == page.Messages.N
}

// WellFormed is how many messages a replay takes if it leaves the malformed ones.
func (page draftPage) WellFormed() int64 { return page.Messages.N - page.Malformed }

// Tried is how many of its messages a trial can test.
func (page draftPage) Tried() int64 { return page.Messages.N - page.Held.WithoutTrial }

func (page *draftPage) addCautions(polled []queueStatus) {
	for _, f := range page.Failures {
		for reason := range f.Reasons {
			page.Foreign = page.Foreign || !broker.Reason(reason).Valid()
		}
	}
	page.Holding = slices.DeleteFunc(polled, func(q queueStatus) bool {
		return page.takesHeld || q.Hold.Held == 0 || !slices.ContainsFunc(page.Failures, func(g advisedGroup) bool { return slices.Contains(g.sources(), q.source()) })
	})
}

// StartsAtOnce is true if a yes needs no preview, as far as the question can tell.
func (page draftPage) StartsAtOnce() bool {
	isPlanned := slices.ContainsFunc(page.Failures, advisedGroup.isPlanned)
	return page.Kind == failures.Replay && !page.Edit && !page.Policy.Approval && !page.Messages.More && !page.Again && !isPlanned
}

// Target is the queue to which all of its messages go, or empty.
func (page draftPage) Target() string {
	if page.Origin.Queue != "" && page.Filter.Has("broker") && len(page.sourceNames()) == 0 {
		return page.Origin.Queue
	}
	if names := page.sourceNames(); len(names) == 1 && page.Total == len(page.Failures) {
		return names[0]
	}
	return ""
}

func (page draftPage) sourceNames() (names []string) {
	for _, g := range page.Failures {
		for name := range g.Queues {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// IsNarrowed is true if its errors and its queue do not say which messages it takes.
func (page draftPage) IsNarrowed() bool {
	rest := page.Filter
	for _, field := range []string{"group", "queue", "broker", "upto"} {
		rest = rest.Without(field)
	}
	hasWildcard := strings.ContainsAny(strings.Join(page.Filter.Values("queue"), ""), "*?")
	return (rest != "" || hasWildcard) && page.Origin.Queue == ""
}

// MessageRisks are those that a plan must accept before it is made.
func (page draftPage) MessageRisks() []queues.Code {
	if page.Foreign {
		return queues.AcceptableOfMessage()
	}
	return []queues.Code{queues.Overflow}
}

// includesHeld is false by default for a program that has fixed its selection among the stored messages. It has listed
// those, and a released command then returns the held ones itself.
func includesHeld(rc *requestContext, r *failures.Request) bool {
	if rc.params.text("include_held") != "" {
		return rc.params.flag("include_held")
	}
	isFixed := r.Filter.Has("upto") || r.Filter.Has("place")
	return r.Kind == failures.Replay && (!rc.isAPI || !isFixed)
}

// makePlan also starts the plan, if the person has said yes to a number of messages.
func makePlan(rc *requestContext) (actionResult, error) {
	shown, shownWithoutTrial := rc.params.number("start"), rc.params.number("without_trial")
	result, joined, err := createOrJoinPlan(rc)
	if err != nil || joined || shown == 0 {
		return result, err
	}
	if result.Count > shown {
		result.Location += fmt.Sprint("?shown=", shown)
		return result, nil
	}
	// The plan exists, so an error must not let the form make another. Its preview offers the start again.
	if isRoutine(rc.ctx, rc.scopedStore, result.Plan, shownWithoutTrial) && rc.scopedStore.Plans.Start(rc.ctx, result.Plan, rc.whoAndWhy()) == nil {
		result.Location = rc.params.questionOrigin().page(result.Plan)
	}
	return result, nil
}

// isRoutine is false if a person should see the plan's preview, or if that cannot be told.
func isRoutine(ctx context.Context, store *failures.Store, id, shownWithoutTrial int64) bool {
	ctx, cancel := context.WithTimeout(ctx, targetLookWait)
	defer cancel()
	for {
		p, planErr := store.Plans.Get(ctx, id)
		status, statusErr := store.BriefStatus(ctx)
		if cmp.Or(planErr, statusErr) != nil || !status.Served || status.Policy.Approval || differsFromQuestion(&p, shownWithoutTrial) {
			return false
		}
		if !slices.ContainsFunc(p.Targets, func(t failures.Target) bool { return !p.Sighted(t, &status) }) {
			first, err := store.Plans.FirstBody(ctx, id)
			return err == nil && !first.MayBeWrapper && !hasWarning(p, &status)
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return false
		}
	}
}

// differsFromQuestion is true unless the plan sends all that match, unchanged, to where they have failed. It may spare
// no more of them the trial than the question has said.
func differsFromQuestion(p *failures.Plan, shownWithoutTrial int64) bool {
	withoutTrial := p.Held.WithoutTrial
	if p.NoTrial {
		withoutTrial = p.Total
	}
	if withoutTrial > shownWithoutTrial {
		return true
	}
	isPlain := p.Kind == failures.Replay && p.Stage == failures.Ready && len(p.Changes) == 0 && p.Queue == "" && !p.AcceptOrigin
	leavesOut := len(p.Refused)+len(p.Taken) > 0 || slices.ContainsFunc(p.Held.LeftOut, func(l failures.HeldLeftOut) bool { return !l.Postponed })
	return !isPlain || leavesOut || len(p.SideEffects)+len(p.Again()) > 0
}

// hasWarning passes over routine remarks, and over the release that has failed: the question names it, and the trial tests it.
func hasWarning(p failures.Plan, status *failures.Status) bool {
	p.Targets = slices.Clone(p.Targets)
	for i := range p.Targets {
		p.Targets[i].FailedIn = ""
	}
	routine := 0
	for _, r := range p.Risks(status) {
		if r.Level == queues.Info {
			routine++
		}
	}
	return len(p.Warnings(status)) > routine
}

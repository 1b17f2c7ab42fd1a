package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file has the page of one plan: its preview, its outcomes and its controls, and its card on other pages.

// planPage shows one plan. It has a preview before the start, and the progress and the results afterwards. The pages of
// a queue and of a group also use it for a plan's card, with only Plan and Outcomes.
type planPage struct {
	Plan     *failures.Plan     `json:"plan"`
	Outcomes []planOutcome      `json:"outcomes"`
	Warnings []string           `json:"warnings,omitempty"`
	Changes  []string           `json:"changes,omitempty"` // the lines of an edit's diff; only for operators
	Titles   map[string]string  `json:"titles"`            // of its groups, by id; a group is the messages with one error
	Selects  string             `json:"selects"`           // its filter in words
	Sample   []failures.Summary `json:"sample,omitempty"`  // a few of its messages

	// Compared has the values of Sample that the filter compares, by message number. Only operators get it.
	Compared map[int64]string `json:"compared,omitempty"`
	History  []failures.Event `json:"history"` // from the audit log, oldest first

	// Items say what became of its messages. Without All, they list only those with a problem.
	Items []failures.Item `json:"items"`
	Next  int64           `json:"next,omitempty"` // where the next page of Items begins, or 0

	FirstBody failures.FirstBody `json:"first_body,omitzero"` // of a replay that has not started

	OnlyHeld   map[string]bool  `json:"-"` // by group: all its messages were held on the broker, so it has no page
	Status     *failures.Status `json:"-"`
	Admin      bool             `json:"-"`
	All        bool             `json:"-"` // the user has asked for all Items
	MayOperate bool             `json:"-"`
	UndoUntil  time.Time        `json:"-"` // zero unless it is a discard that can still be undone
}

func showPlan(rc *requestContext) (page planPage, err error) {
	p, err := rc.scopedStore.Plans.Get(rc.ctx, rc.params.number("plan"))
	if err != nil {
		return page, err
	}
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return page, err
	}
	page = planPage{
		Plan: &p, Outcomes: planOutcomes(&p), Warnings: p.Warnings(&status), Titles: map[string]string{},
		Status: &status, All: rc.params.flag("all"),
	}
	// A store keeps discarded messages for KeepClosed. A temporary copy removes them from the broker for good.
	keptUntil := p.ChangedAt.Add(cmp.Or(p.KeepClosed, status.Policy.KeepClosed))
	if rc.Mirror != nil {
		rewordForTemporaryCopy(page.Outcomes)
	} else if p.Fates[failures.Discarded] > 0 && keptUntil.After(status.At) { // Fates counts its messages by state
		page.UndoUntil = keptUntil
	}
	_, err = firstPlanItem(rc.ctx, rc.storeFor(Operator), p.ID) // fails unless the user operates all the plan's queues
	page.MayOperate = err == nil
	page.Admin = rc.user.Role() >= Admin
	page.addTitles(rc)
	if err := page.addHistoryAndItems(rc); err != nil {
		return page, err
	}
	page.Selects = p.Filter.Describe(p.MadeAt)
	if page.Sample, err = rc.scopedStore.Plans.Sample(rc.ctx, p.ID); err != nil {
		return page, err
	}
	page.Compared, err = rc.comparedValues(p.Filter, page.Sample)
	if err != nil {
		return page, err
	}
	if p.Stage == failures.Ready || p.Stage == failures.Asked { // it waits for its start, or for an approval
		if page.FirstBody, err = rc.scopedStore.Plans.FirstBody(rc.ctx, p.ID); err != nil {
			return page, err
		}
	}
	// Warn if the first body looks like a wrapper around the real message, unless the plan already warns of Wrappers.
	page.Warnings = append(page.Warnings, page.FirstBody.Warnings(page.Plan.Wrappers)...)
	page.warnIfLargerThanShown(rc.params.number("shown"))
	page.Changes, err = rc.editDiff(&p, &status)
	return page, err
}

func (page *planPage) addHistoryAndItems(rc *requestContext) error {
	const maxEvents = 20
	id := page.Plan.ID
	onlyWithProblems := !page.All
	history, historyErr := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Plan: id}, failures.Paging{Size: maxEvents})
	items, itemsErr := rc.scopedStore.Plans.Items(rc.ctx, id, onlyWithProblems, rc.params.paging())
	page.History = history.Items
	slices.Reverse(page.History)
	page.Items = items.Items
	page.Next = items.Next
	return cmp.Or(historyErr, itemsErr)
}

// warnIfLargerThanShown adds a warning if the plan has more messages than the question before it has shown. [makePlan]
// does not start such a plan, but leads to this page.
func (page *planPage) warnIfLargerThanShown(shown int64) {
	if p := page.Plan; shown > 0 && p.Total > shown && p.Stage == failures.Ready {
		page.Warnings = slices.Insert(page.Warnings, 0, fmt.Sprintf("it has not started, because it now has %d messages and you were asked about %d", p.Total, shown))
	}
}

// addTitles fills Titles and OnlyHeld. A group that retention has removed gets its id as its title.
func (page *planPage) addTitles(rc *requestContext) {
	page.OnlyHeld = map[string]bool{}
	for id := range page.Plan.Groups {
		title, isOnlyHeld := titleInPlan(rc, page.Plan, id)
		page.Titles[id] = cmp.Or(title, id)
		page.OnlyHeld[id] = isOnlyHeld
	}
}

// firstPlanItem returns a page with at most the first message of a plan. It fails if store does not cover the plan's
// queues.
func firstPlanItem(ctx context.Context, store *failures.Store, plan int64) (failures.Page[failures.Item], error) {
	const onlyWithProblems = false
	return store.Plans.Items(ctx, plan, onlyWithProblems, failures.Paging{Size: 1})
}

// OtherPlan describes another open plan, which has taken some of the messages that this one's filter matches.
func (page planPage) OtherPlan(id int64) advice.OtherPlan {
	return advice.FindOtherPlan(page.Status, id)
}

// LeftMalformed counts the messages that the plan leaves out because their consumer could not decode them.
func (page planPage) LeftMalformed() int64 { return page.Plan.Refused[queues.MalformedRefusal] }

// RetryTerms says how long a plan that repeats its trial goes on by itself.
func (page planPage) RetryTerms() string { return advice.RetryTerms(page.Plan) }

// AcceptableRisks returns the codes of the risks that would stop the plan, and that a user may accept.
func (page planPage) AcceptableRisks() (codes []queues.Code) {
	for _, r := range page.Plan.Risks(page.Status) {
		if r.Level == queues.Refuse && r.Code.Acceptable() && !slices.Contains(codes, r.Code) {
			codes = append(codes, r.Code)
		}
	}
	return codes
}

// ConfirmsOverflow reports whether pressing Start also accepts the risk that the replayed messages overflow the queue's
// length limit. It does if the page warns of that limit, and the plan sends at a limited rate while a service makes
// room.
func (page planPage) ConfirmsOverflow() bool {
	return queues.YesAcceptsOverflow(page.Plan.Risks(page.Status))
}

// FilterWithNewer returns the plan's filter without its bound on the messages' numbers, so that it also selects those
// that have arrived since.
func (page planPage) FilterWithNewer() failures.Filter { return page.Plan.Filter.Without("upto") }

// WithNextStep returns the reason why a plan has refused a message, with its code replaced by the next step.
func (planPage) WithNextStep(refusal string) string { return queues.Reword(refusal, nextStepFor) }

func nextStepFor(code queues.Code) string {
	if code.Acceptable() {
		return fmt.Sprintf("Or plan another replay, and tick the risk “%s” under Options", code)
	}
	return nextSteps[code]
}

// nextSteps say what a user can do about a message that a plan has refused, by the refusal's code. They name the fields
// of the console's form, where the holdfast command would name a flag.
var nextSteps = map[queues.Code]string{
	queues.Malformed:       "Once that is fixed, plan another replay, and tick “Also replay”",
	queues.UnknownQueue:    "An admin can plan another replay, and fill in “To another queue” under Options",
	queues.UnprovenOrigin:  "Look at it, then plan another replay, and tick “Trust the queue that a message names”",
	queues.RetryPermission: "Grant that, then plan another replay, and tick “Retry permitted”",
	queues.UnclearPayload:  "Whoever runs this console can name the field and its encoding under headers.payload",
}

package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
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

	superseded supersededNotice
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
		page.addSuperseded(rc)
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

// LeftMalformed counts the messages that the plan leaves out because their consumer could not decode them.
func (page planPage) LeftMalformed() int64 { return page.Plan.Refused[queues.MalformedRefusal.Error()] }

// RetryTerms says how long a plan that repeats its trial goes on by itself.
func (page planPage) RetryTerms() string { return advice.RetryTerms(page.Plan) }

// AcceptableRisks returns the codes of the risks that would stop the plan or leave messages, and that a user may accept.
func (page planPage) AcceptableRisks() (codes []queues.Code) {
	if page.superseded.Count > 0 {
		codes = append(codes, queues.Superseded)
	}
	for _, r := range page.Plan.Risks(page.Status) {
		if r.Level == queues.Refuse && r.Code.Acceptable() && !slices.Contains(codes, r.Code) {
			codes = append(codes, r.Code)
		}
	}
	return codes
}

// HasUnknownLimits reports whether the user must confirm a replay to a queue that could not be checked.
func (page planPage) HasUnknownLimits() bool {
	_, isUnchecked := queues.Unchecked(page.Plan.Risks(page.Status))
	return isUnchecked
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
func (planPage) WithNextStep(refusal string) string { return queues.AdviseStored(refusal, nextStepFor) }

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

// This section words what has become of the messages of a plan. A replay sends a copy of each message. Its consumer may
// then report whether the copy has worked, which the pages call news.

// planOutcome counts the messages of a plan that have ended in one way.
type planOutcome struct {
	Name    string `json:"name"`
	Count   int64  `json:"count"`
	Meaning string `json:"meaning"`
	Tone    string `json:"-"` // its colour in the plan's bar: good, warn, bad or dim; empty for the part that is not done
}

// planOutcomes divides a plan's messages by what has become of them. p.Fates counts those that the plan has dealt with,
// by their present state. Outcomes without messages are left out.
func planOutcomes(p *failures.Plan) []planOutcome {
	rest := planOutcome{"to go", p.ToGo(), "oldest first", ""}
	if p.Stage.Final() {
		rest.Name = "not reached"
		rest.Meaning = "they stay failed"
	}
	return slices.DeleteFunc([]planOutcome{
		{"done", p.Fates[failures.Done], "a consumer has processed it, or has dropped it on purpose", "good"},
		{"failed again", p.Fates[failures.FailedAgain], "it is back in the store, as a new message", "bad"},
		{"retrying", p.Fates[failures.Retrying], "it failed again, and its consumer will retry it", "warn"},
		{"no news yet", p.Fates[failures.Sent], "the broker has it", "dim"},
		{"no news", p.Fates[failures.NoNews], "nobody has reported on it; only Holdfast's consumers report a success", "dim"},
		{"discarded", p.Fates[failures.Discarded], "it stays in the store until retention removes it", "dim"},
		{"answered", p.Fates[failures.Answered], "the caller got a reply", "good"},
		{"returned", p.Fates[failures.Returned], "it is back in the queue from which the store took it", "dim"},
		{"undone", p.Fates[failures.Waiting], "it is back among the failed", "dim"},
		{"back by itself", p.Held.Gone, "it had left its hold when the plan came to it", "dim"},
		{"still held", p.Held.Left, "a scheduled plan leaves it to its consumer", "dim"},
		{"not sent", countSkipped(p), "no copy has arrived; the list below says why", "warn"},
		{"in doubt", p.InDoubt, "nobody knows whether its copy has arrived", "warn"},
		{"sent without a confirm", p.Unconfirmed, "its copy may have arrived", "warn"},
		rest,
	}, func(o planOutcome) bool { return o.Count == 0 })
}

func countSkipped(p *failures.Plan) (all int64) {
	for _, n := range p.Skipped {
		all += n
	}
	return all
}

// Headline says in one sentence how far the plan is, or what it has done.
func (page planPage) Headline() string {
	p := page.Plan
	name := capitalize(fmt.Sprintf("%s of %s", p.Kind, textfmt.Amount(p.Total, "message")))
	switch {
	case p.Stage == failures.Ready:
		return name + " is ready"
	case !p.Stage.Active() && !p.Stage.Final(): // such as paused, or waiting for an approval
		return name + " " + advice.StagePhrase(p)
	case p.Fates[failures.Waiting] > 0: // they count as failed again after an undo
		return name + " was undone"
	case p.Stage == failures.Cancelled:
		return name + " was cancelled"
	case p.Kind != failures.Replay && p.Stage == failures.Finished:
		return name + " is done"
	case p.Kind != failures.Replay:
		return fmt.Sprintf("%s: %s to go", name, textfmt.Number(p.ToGo()))
	}
	return name + ": " + replayResult(p)
}

// replayResult sums up a replay. A consumer without Holdfast sends no news of a success, so silence proves little. The
// text therefore says "none failed again" only if some message is known to be done.
func replayResult(p *failures.Plan) string {
	var parts []string
	add := func(n int64, what string) {
		if n > 0 {
			parts = append(parts, textfmt.Number(n)+" "+what)
		}
	}
	done := p.Fates[failures.Done]
	silent := p.Fates[failures.Sent] + p.Fates[failures.NoNews]
	switch {
	case p.Failed() > 0:
		add(done, "done")
		add(p.Failed(), "failed again")
		add(silent, "without news")
	case done > 0:
		add(done, "done, none failed again")
	case p.Quiet: // the copies were consumed, and have not failed again in time
		add(silent, "taken without a new failure")
	case p.Awaited() > 0: // some copies have no final result yet
		add(silent, "sent, no news yet")
	default:
		add(silent, "sent, no news")
	}
	add(p.Held.Gone, "back by themselves")
	add(p.Held.Left, "still held")
	add(countSkipped(p), "not sent")
	add(p.InDoubt, "in doubt")
	return cmp.Or(strings.Join(parts, ", "), textfmt.Number(p.ToGo())+" to go")
}

// rewordForTemporaryCopy replaces the explanations of a plan's outcomes that would be wrong without a failure store.
func rewordForTemporaryCopy(outcomes []planOutcome) {
	meanings := map[string]string{
		"failed again": "it is on the broker again, as a new message",
		"discarded":    "it was removed from the broker for good",
		"no news yet":  "the broker has it; only Holdfast's consumers report a success",
		"no news":      "it was not seen to fail again",
	}
	for i, o := range outcomes {
		if meaning := meanings[o.Name]; meaning != "" {
			outcomes[i].Meaning = meaning
		}
	}
}

// progressSegment is one outcome's part of a plan's progress bar. X and Width are in percent.
type progressSegment struct {
	Tone     string
	X, Width float64
}

func progressSegments(page planPage) (all []progressSegment) {
	x := 0.0
	for _, o := range page.Outcomes {
		if o.Tone == "" { // the messages that the plan has not reached leave the bar empty
			continue
		}
		width := 100 * float64(o.Count) / float64(page.Plan.Total)
		all = append(all, progressSegment{Tone: o.Tone, X: x, Width: width})
		x += width
	}
	return all
}

// These handlers control a plan. They change only its record in the store, and a server acts on that.

// startPlan starts or continues a plan. With "no_trial", an admin continues a replay that has stopped because its
// messages failed again.
func startPlan(rc *requestContext) (actionResult, error) {
	if !rc.params.flag("no_trial") {
		return acceptAndStart(rc, failures.Plans.Start)
	}
	rc.scopedStore = rc.storeFor(Admin) // so the plan must lie within the queues that they administer
	if rc.user.Role() < Admin {
		return actionResult{}, rc.missingRoleError(Admin, " to continue despite failures")
	}
	return acceptAndStart(rc, failures.Plans.ContinueDespiteFailures)
}

func startAfterRelease(rc *requestContext) (actionResult, error) {
	return acceptAndStart(rc, failures.Plans.StartAfterRelease)
}

// keepTrying starts a replay that repeats its trial by itself, at intervals or after each release of the service.
func keepTrying(rc *requestContext) (actionResult, error) {
	options := failures.RetryOptions{
		For:          parseParam(&rc.params, "for", "a duration such as 8h", timetext.Duration),
		Interval:     parseParam(&rc.params, "interval", "a duration such as 5m", timetext.Duration),
		Tries:        int(rc.params.number("tries")),
		AfterRelease: rc.params.flag("after_release"),
	}
	return acceptAndStart(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return plans.KeepTrying(ctx, id, options, by)
	})
}

// acceptAndStart records the risks that the request accepts, and then calls start. One risk has a parameter of its own:
// that the replayed messages overflow the queue's length limit.
func acceptAndStart(rc *requestContext, start func(failures.Plans, context.Context, int64, failures.Act) error) (actionResult, error) {
	if rc.params.flag("accept_overflow") {
		if result, err := controlPlan(rc, failures.Plans.AcceptOverflow); err != nil {
			return result, err
		}
	}
	return controlPlan(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		if err := plans.AcceptRisks(ctx, id, rc.params.form["accept_risk"], by); err != nil {
			return err
		}
		return start(plans, ctx, id, by)
	})
}

// controlPlan runs an action on the plan that the path names.
func controlPlan(rc *requestContext, action func(failures.Plans, context.Context, int64, failures.Act) error) (actionResult, error) {
	id := rc.params.number("plan")
	if rc.params.err != nil {
		return actionResult{}, rc.params.err
	}
	err := action(rc.scopedStore.Plans, rc.ctx, id, rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", id), Plan: id}, err
}

func approvePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return plans.Approve(ctx, id, rc.params.text("hash"), by)
	})
}

func pausePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Pause)
}

func cancelPlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Cancel)
}

func setRate(rc *requestContext) (actionResult, error) {
	rate := rc.params.rate()
	if strings.TrimSpace(rc.params.text("rate")) == "" {
		return actionResult{}, httpErrorf(http.StatusBadRequest, "give a rate; 0 is no limit")
	}
	return controlPlan(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return plans.SetRate(ctx, id, rate, by)
	})
}

func undoPlan(rc *requestContext) (result actionResult, err error) {
	var undone int64
	result, err = controlPlan(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) (err error) {
		undone, err = plans.Undo(ctx, id, by)
		return err
	})
	result.Count = undone
	return result, err
}

// announceRelease tells the plans that wait for a new release of a queue's service that one is deployed.
func announceRelease(rc *requestContext) (actionResult, error) {
	source := failures.Source{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	n, err := rc.scopedStore.Plans.AnnounceRelease(rc.ctx, source, rc.params.text("release"), rc.whoAndWhy())
	return actionResult{Location: "plans", Count: n}, err
}

// replaceEditPlan replaces a plan that edits messages by one with other changes. If the old plan sends them to another
// queue than their own, so does the new one. That needs an admin, as it did for the old plan.
func replaceEditPlan(rc *requestContext) (actionResult, error) {
	old, err := rc.scopedStore.Plans.Get(rc.ctx, rc.params.number("plan"))
	if err := cmp.Or(rc.params.err, err); err != nil {
		return actionResult{}, err
	}
	if old.Queue != "" {
		rc.scopedStore = rc.storeFor(Admin) // so the plan must lie within the queues that they administer
		if rc.user.Role() < Admin {
			return actionResult{}, rc.missingRoleError(Admin, " to replay to another queue")
		}
	}
	p, err := rc.scopedStore.Plans.ChangeEdit(rc.ctx, old.ID, changeLines(rc), rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", p.ID), Plan: p.ID, Count: p.Total}, err
}

// The page of a queue or a group has a card for each plan that concerns it, so that a user sees the progress where they
// have started it.

const (
	// showResultFor is how long the page of a queue or a group shows a plan that has ended.
	showResultFor = 15 * time.Minute

	maxShownPlans    = 3
	maxSearchedPlans = 20 // how many of the newest plans are considered
)

// recentPlans returns the cards for a page. Of the plans for which concerns is true, it takes the open ones. It takes
// one that has just ended only if no newer plan has a card.
//
// It also has the queues counted anew if a plan has a new result. So call it before the page counts held messages, or
// the page would offer those again that the plan has replayed.
func (rc *requestContext) recentPlans(now time.Time, concerns func(*failures.Plan) bool) (shown []planPage, err error) {
	newest, err := rc.scopedStore.Plans.List(rc.ctx, failures.Paging{Size: maxSearchedPlans})
	for i := range newest.Items {
		p := &newest.Items[i]
		hasHandledSome := p.ToGo() < p.Total
		hasRecentResult := now.Sub(p.ChangedAt) < showResultFor && hasHandledSome
		deservesCard := !p.Stage.Final() || (hasRecentResult && len(shown) == 0)
		isBeingMade := p.Stage == failures.Choosing
		if concerns(p) && deservesCard && !isBeingMade && len(shown) < maxShownPlans {
			shown = append(shown, planPage{Plan: p, Outcomes: planOutcomes(p)})
		}
	}
	rc.countAfter(resultsOf(newest.Items))
	return shown, err
}

// hasCard reports whether a page shows this plan as a card. The rest of that page then does not mention it.
func hasCard(shown []planPage, plan int64) bool {
	return slices.ContainsFunc(shown, func(card planPage) bool { return card.Plan.ID == plan })
}

// WithoutPlanIncidents returns the page without the incidents that would repeat the card of a plan.
func (page queuePage) WithoutPlanIncidents() queuePage {
	page.Incidents = slices.DeleteFunc(slices.Clone(page.Incidents), func(inc incident.Incident) bool { return hasCard(page.Plans, inc.Plan) })
	return page
}

// sendsTo returns a test for the plans that send messages to a queue.
func sendsTo(source incident.Source) func(*failures.Plan) bool {
	return func(p *failures.Plan) bool {
		return slices.ContainsFunc(p.Targets, func(t failures.Target) bool { return t.Broker == source.Broker && t.Queue == source.Queue })
	}
}

// Tone is the colour of the plan's card. It is only "good" if every message is done, or had left its hold by itself.
func (page planPage) Tone() string {
	p := page.Plan
	switch {
	case p.Stage == failures.Stopped || p.Failed() > 0:
		return "bad"
	case p.Total > 0 && p.Fates[failures.Done]+p.Held.Gone == p.Total:
		return "good"
	case p.Stage.Active() || p.Stage.Final():
		return "dim"
	}
	return "warn"
}

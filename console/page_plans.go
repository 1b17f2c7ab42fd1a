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
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// planList is a page of plans. A plan is a replay or a discard of failed messages, which a server carries out.
type planList struct {
	Plans []*failures.Plan `json:"plans"`
	Next  int64            `json:"next,omitempty"`
	Rows  []planRow        `json:"-"` // Plans, with what the page shows of each
}

func showPlans(rc *requestContext) (planList, error) {
	page, err := rc.scopedStore.Plans.List(rc.ctx, rc.params.paging())
	list := planList{Plans: []*failures.Plan{}, Next: page.Next}
	for i := range page.Items {
		list.Plans = append(list.Plans, &page.Items[i])
	}
	if !rc.isAPI {
		list.Rows = planRows(rc, list.Plans)
	}
	return list, err
}

// planRequest reads the kind of a plan, and the filter for its messages. It reports an error in rc.params.err.
func planRequest(rc *requestContext) failures.Request {
	r := failures.Request{Kind: failures.Kind(rc.params.text("kind")), Filter: rc.params.filter()}
	if wantsEdit(rc) {
		r.Kind = failures.Replay
	}
	const most = 1000
	numbers := rc.params.form["number"]
	if len(numbers) > 0 { // the number: parts of a filter are alternatives, so the old ones would stay selected
		r.Filter = r.Filter.Without("number")
	}
	for _, number := range numbers[:min(len(numbers), most)] {
		r.Filter = r.Filter.And("number", number)
	}
	switch {
	case r.Kind != failures.Replay && r.Kind != failures.Discard:
		rc.params.err = httpErrorf(http.StatusBadRequest, "kind must be replay or discard")
	case len(numbers) > most:
		rc.params.err = httpErrorf(http.StatusBadRequest, "name at most %d messages by their numbers, or use a filter", most)
	case rc.params.flag("ticked") && len(numbers) == 0: // the button for the ticked rows must not take the whole list
		rc.params.err = httpErrorf(http.StatusBadRequest, "no message is ticked: go back, and tick some")
	}
	return r
}

// wantsEdit reports whether a page asks for the kind "edit", which is a replay with changes. The API has no such kind.
func wantsEdit(rc *requestContext) bool { return rc.params.text("kind") == "edit" && !rc.isAPI }

// changeLines returns the changes of a replay, such as "set body.currency=EUR". A form has one on each line of a text
// area, and the API has one in each value.
func changeLines(rc *requestContext) (lines []string) {
	if rc.isAPI {
		return rc.params.form["change"]
	}
	for line := range strings.Lines(strings.Join(rc.params.form["change"], "\n")) {
		line = strings.TrimSpace(line)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// comparedValues returns, by message number, the values that a filter such as body.qty>3 compares. Only operators get
// them.
func (rc *requestContext) comparedValues(f failures.Filter, sample []failures.Summary) (map[int64]string, error) {
	if rc.user.Role() < Operator {
		return nil, nil
	}
	return rc.storeFor(Operator).Messages.Compared(rc.ctx, f, sample)
}

// filterRequest is the [requestReader] for a plan of the messages that match a filter.
func filterRequest(rc *requestContext) (failures.Request, error) {
	r := planRequest(rc)
	if len(r.Filter.Parts()) == 0 {
		return r, httpErrorf(http.StatusBadRequest, "which messages? Give a filter as q, such as group:5b0c; state:failed takes all")
	}
	r.Changes = changeLines(rc)
	if wantsEdit(rc) && len(r.Changes) == 0 {
		return r, httpErrorf(http.StatusBadRequest, "what should change? Write a line such as set body.currency=EUR")
	}
	r.Limit = int(rc.params.number("limit"))
	r.IncludeHeld = includesHeld(rc, &r)
	r.AcceptWrappers = r.Kind == failures.Replay && !rc.isAPI || rc.params.flag("accept_wrappers") // the preview asks
	return r, nil
}

// readPlanOptions adds the options that do not depend on how the messages were selected.
func readPlanOptions(rc *requestContext, r *failures.Request) {
	r.Rate = rc.params.rate()
	r.Malformed, r.AcceptOrigin, r.NoTrial = rc.params.flag("malformed"), rc.params.flag("accept_origin"), rc.params.flag("no_trial")
	r.RetryPermitted, r.LeaveDoubtful = rc.params.flag("retry_permitted"), rc.params.flag("leave_doubtful")
	r.AcceptRisks = rc.params.form["accept_risk"]
	r.RefuseKeys = rc.params.form["refuse_key"]
	r.Queue = strings.TrimSpace(rc.params.text("to_queue"))
	r.Patience = parseParam(&rc.params, "patience", "a duration such as 10m", timetext.Duration)
	r.Expiration = triage.Expiration(rc.params.text("expiration"))
}

// hasReplayOptions reports whether r has an option that makes no sense for a discard.
func hasReplayOptions(r *failures.Request) bool {
	return r.IncludeHeld || r.AcceptWrappers || r.Malformed || r.AcceptOrigin || r.NoTrial || r.RetryPermitted || r.LeaveDoubtful ||
		r.Queue != "" || len(r.RefuseKeys) > 0 || r.Patience != 0 || r.Expiration != ""
}

// requestReader reads which messages a plan should take, and how it should change them. It is [filterRequest] or
// [editRequest].
type requestReader func(*requestContext) (failures.Request, error)

// withOptions returns the whole request. If an option needs an admin, it also narrows rc.scopedStore to the queues of
// which the user is an admin.
func (read requestReader) withOptions(rc *requestContext) (failures.Request, error) {
	r, err := read(rc)
	if err != nil {
		return r, err
	}
	readPlanOptions(rc, &r)
	if r.Kind == failures.Discard && hasReplayOptions(&r) {
		return r, httpErrorf(http.StatusBadRequest,
			"include_held, accept_wrappers, patience, leave_doubtful, refuse_key, expiration, retry_permitted, malformed, accept_origin, no_trial and to_queue are only for a replay")
	}
	// A replay's trial sends a few messages first, and Patience is how long it waits for them to fail. A very short
	// wait would be as good as skipping the trial.
	if r.NoTrial || r.Queue != "" || r.Patience != 0 {
		rc.scopedStore = rc.storeFor(Admin)
		if rc.user.Role() < Admin {
			return r, rc.missingRoleError(Admin, " to skip the trial, to set its patience, or to replay to another queue")
		}
	}
	return r, rc.params.err
}

// dryRun is the handler that says what the plan would do, without making it.
func (read requestReader) dryRun(rc *requestContext) (failures.DryRun, error) {
	r, err := read.withOptions(rc)
	if err != nil {
		return failures.DryRun{}, err
	}
	var brokers []failures.DryRunBroker
	for _, b := range rc.Brokers {
		brokers = append(brokers, failures.DryRunBroker{Name: b.Name, Driver: b.Driver, Rules: b.Rules})
	}
	return rc.scopedStore.Plans.DryRun(rc.ctx, r, brokers...)
}

// createPlan makes a plan, and leads to its page. The plan does nothing until it is started.
func (rc *requestContext) createPlan(read requestReader) (actionResult, error) {
	r, err := read.withOptions(rc)
	if err != nil {
		return actionResult{}, err
	}
	p, err := rc.scopedStore.Plans.New(rc.ctx, r, rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", p.ID), Plan: p.ID, Count: p.Total}, err
}

// controlPlan runs an action on the plan that the path names.
func controlPlan(rc *requestContext, action func(failures.Plans, context.Context, int64, failures.Act) error) (actionResult, error) {
	id := rc.params.number("plan")
	if rc.params.err != nil {
		return actionResult{}, rc.params.err
	}
	return actionResult{Location: fmt.Sprint("plans/", id), Plan: id}, action(rc.scopedStore.Plans, rc.ctx, id, rc.whoAndWhy())
}

// acceptAndStart records the risks that the request accepts, and then calls start.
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

// startPlan starts or continues a plan. With "no_trial", an admin continues a replay that has stopped because its
// messages failed again.
func startPlan(rc *requestContext) (actionResult, error) {
	if !rc.params.flag("no_trial") {
		return acceptAndStart(rc, failures.Plans.Start)
	}
	rc.scopedStore = rc.storeFor(Admin)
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

// announceRelease tells the plans that wait for a new release of a queue's service that one is deployed.
func announceRelease(rc *requestContext) (actionResult, error) {
	source := failures.Source{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	n, err := rc.scopedStore.Plans.AnnounceReleaseIn(rc.ctx, source, rc.params.text("release"), rc.whoAndWhy())
	return actionResult{Location: "plans", Count: n}, err
}

func pausePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Pause)
}

func cancelPlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Cancel)
}

func approvePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, func(plans failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return plans.Approve(ctx, id, rc.params.text("hash"), by)
	})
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

// planPage shows one plan: a preview before its start, and its progress and results afterwards. The pages of a queue
// and of a group also use it for a plan's card, with only Plan and Outcomes.
type planPage struct {
	Plan     *failures.Plan     `json:"plan"`
	Outcomes []planOutcome      `json:"outcomes"`
	Warnings []string           `json:"warnings,omitempty"`
	Changes  []string           `json:"changes,omitempty"`  // the lines of an edit's diff; only for operators
	Titles   map[string]string  `json:"titles"`             // of its groups, by id; a group is the messages with one error
	Selects  string             `json:"selects"`            // its filter in words
	Sample   []failures.Summary `json:"sample,omitempty"`   // a few of its messages
	Compared map[int64]string   `json:"compared,omitempty"` // the values of Sample that the filter compares, by number; only for operators
	History  []failures.Event   `json:"history"`            // from the audit log, oldest first
	Items    []failures.Item    `json:"items"`              // what became of its messages; without All, only of those with a problem
	Next     int64              `json:"next,omitempty"`     // where the next page of Items begins, or 0

	FirstBody failures.FirstBody `json:"first_body,omitzero"` // of a replay that has not started

	OnlyHeld   map[string]bool  `json:"-"` // by group: all its messages were held on the broker, so it has no page
	Status     *failures.Status `json:"-"`
	Admin      bool             `json:"-"`
	All        bool             `json:"-"` // the user has asked for all Items
	MayOperate bool             `json:"-"`
	UndoUntil  time.Time        `json:"-"` // zero unless it is a discard that can still be undone
}

// OtherPlan describes another open plan, which has taken some of the messages that this one's filter matches.
func (page planPage) OtherPlan(id int64) advice.OtherPlan {
	return advice.FindOtherPlan(page.Status, id)
}

// planOutcome counts the messages of a plan that have ended in one way.
type planOutcome struct {
	Name    string `json:"name"`
	Count   int64  `json:"count"`
	Meaning string `json:"meaning"`
	Tone    string `json:"-"` // its colour in the plan's bar: good, warn, bad or dim; empty for the part that is not done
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
	page = planPage{Plan: &p, Outcomes: planOutcomes(&p), Warnings: p.Warnings(&status), Titles: map[string]string{}, Status: &status, All: rc.params.flag("all")}
	if rc.Mirror != nil {
		rewordForCopy(page.Outcomes)
	} else if until := p.ChangedAt.Add(cmp.Or(p.KeepClosed, status.Policy.KeepClosed)); p.Fates[failures.Discarded] > 0 && until.After(status.At) {
		page.UndoUntil = until
	}
	_, err = rc.storeFor(Operator).Plans.Items(rc.ctx, p.ID, false, failures.Paging{Size: 1})
	page.MayOperate = err == nil
	page.Admin = rc.user.Role() >= Admin
	page.addTitles(rc)
	history, err := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Plan: p.ID}, failures.Paging{Size: 20})
	items, itemsErr := rc.scopedStore.Plans.Items(rc.ctx, p.ID, !page.All, rc.params.paging())
	page.History = history.Items
	page.Items = items.Items
	page.Next = items.Next
	slices.Reverse(page.History)
	if err != nil || itemsErr != nil {
		return page, cmp.Or(err, itemsErr)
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
	page.Warnings = append(page.Warnings, page.FirstBody.Warnings(page.Plan.Wrappers)...)
	page.noteGrowth(rc.params.number("shown"))
	page.Changes, err = rc.editDiff(&p, &status)
	return page, err
}

// noteGrowth explains why the plan has not started, if the user has agreed to replay shown messages and it now has
// more. [makePlan] then leads here.
func (page *planPage) noteGrowth(shown int64) {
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

// LeftMalformed counts the messages that the plan leaves out because their consumer could not decode them.
func (page planPage) LeftMalformed() int64 { return page.Plan.Refused[queues.MalformedRefusal] }

func countSkipped(p *failures.Plan) (all int64) {
	for _, n := range p.Skipped {
		all += n
	}
	return all
}

// planOutcomes divides a plan's messages by what has become of them. It leaves out the outcomes without messages.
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

// Headline says in one sentence how far the plan is, or what it has done.
func (page planPage) Headline() string {
	p := page.Plan
	name := capitalize(fmt.Sprintf("%s of %s", p.Kind, textfmt.Amount(p.Total, "message")))
	switch {
	case p.Stage == failures.Ready:
		return name + " is ready"
	case !p.Stage.Active() && !p.Stage.Final(): // such as paused, or waiting for an approval
		return name + " " + advice.StagePhrase(p)
	case p.Fates[failures.Waiting] > 0: // it has discarded them, and they are failed again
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
	switch done, silent := p.Fates[failures.Done], p.Fates[failures.Sent]+p.Fates[failures.NoNews]; {
	case p.Failed() > 0:
		add(done, "done")
		add(p.Failed(), "failed again")
		add(silent, "without news")
	case done > 0:
		add(done, "done, none failed again")
	case p.Quiet: // a consumer was seen to take the copies
		add(silent, "taken without a new failure")
	case p.Awaited() > 0:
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

// RetryTerms says how long a plan that repeats its trial goes on by itself.
func (page planPage) RetryTerms() string { return advice.RetryTerms(page.Plan) }

// Refusals returns the codes of the risks that would stop the plan, unless a person accepts them.
func (page planPage) Refusals() (codes []queues.Code) {
	for _, r := range page.Plan.Risks(page.Status) {
		if r.Level == queues.Refuse && r.Code.Acceptable() && !slices.Contains(codes, r.Code) {
			codes = append(codes, r.Code)
		}
	}
	return codes
}

// ConfirmsOverflow reports whether pressing Start also accepts the risk that the copies overflow the queue's length
// limit. It does if the page warns of that limit, and the plan paces its copies for a running service.
func (page planPage) ConfirmsOverflow() bool {
	return queues.YesAcceptsOverflow(page.Plan.Risks(page.Status))
}

// Newer returns the plan's filter without its bound on the messages' numbers, so that it also selects those that have
// arrived since.
func (page planPage) Newer() failures.Filter { return page.Plan.Filter.Without("upto") }

// firstItem returns a page with at most the first message of a plan. It fails if store does not cover the plan's queues.
func firstItem(ctx context.Context, store *failures.Store, plan int64) (failures.Page[failures.Item], error) {
	const onlyTroubled = false
	return store.Plans.Items(ctx, plan, onlyTroubled, failures.Paging{Size: 1})
}

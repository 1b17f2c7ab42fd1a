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

type planList struct {
	Plans []*failures.Plan `json:"plans"`
	Next  int64            `json:"next,omitempty"`
	Rows  []planRow        `json:"-"`
}

func showPlans(rc *requestContext) (planList, error) {
	page, err := rc.scopedStore.Plans.List(rc.ctx, rc.params.paging())
	l := planList{Plans: []*failures.Plan{}, Next: page.Next}
	for i := range page.Items {
		l.Plans = append(l.Plans, &page.Items[i])
	}
	if !rc.isAPI {
		l.Rows = planRows(rc, l.Plans)
	}
	return l, err
}

// planRequest reads what a plan should do with which messages.
func planRequest(rc *requestContext) failures.Request {
	r := failures.Request{Kind: failures.Kind(rc.params.text("kind")), Filter: rc.params.filter()}
	if wantsEdit(rc) {
		r.Kind = failures.Replay
	}
	const most = 1000
	numbers := rc.params.form["number"]
	if len(numbers) > 0 { // further numbers would add to those of the filter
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
	case rc.params.flag("ticked") && len(numbers) == 0:
		rc.params.err = httpErrorf(http.StatusBadRequest, "no message is ticked: go back, and tick some")
	}
	return r
}

// wantsEdit is true for the button that opens the form of a replay with changes.
func wantsEdit(rc *requestContext) bool { return rc.params.text("kind") == "edit" && !rc.isAPI }

// changeLines takes several changes from a text area, and one from each value of the API.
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

func (rc *requestContext) comparedValues(f failures.Filter, sample []failures.Summary) (map[int64]string, error) {
	if rc.user.Role() < Operator {
		return nil, nil
	}
	return rc.storeFor(Operator).Messages.Compared(rc.ctx, f, sample)
}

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

// readPlanOptions adds the options that all plans take.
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

func hasReplayOptions(r *failures.Request) bool {
	return r.IncludeHeld || r.AcceptWrappers || r.Malformed || r.AcceptOrigin || r.NoTrial || r.RetryPermitted || r.LeaveDoubtful ||
		r.Queue != "" || len(r.RefuseKeys) > 0 || r.Patience != 0 || r.Expiration != ""
}

// requestReader reads a plan's messages and changes.
type requestReader func(*requestContext) (failures.Request, error)

// withOptions adds the options, and checks the role that they need.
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
	if r.NoTrial || r.Queue != "" || r.Patience != 0 { // a trial without patience is none
		rc.scopedStore = rc.storeFor(Admin)
		if rc.user.Role() < Admin {
			return r, rc.missingRoleError(Admin, " to skip the trial, to set its patience, or to replay to another queue")
		}
	}
	return r, rc.params.err
}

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

func (rc *requestContext) createPlan(read requestReader) (actionResult, error) {
	r, err := read.withOptions(rc)
	if err != nil {
		return actionResult{}, err
	}
	p, err := rc.scopedStore.Plans.New(rc.ctx, r, rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", p.ID), Plan: p.ID, Count: p.Total}, err
}

// controlPlan runs an action on the plan that the path names.
func controlPlan(rc *requestContext, do func(failures.Plans, context.Context, int64, failures.Act) error) (actionResult, error) {
	id := rc.params.number("plan")
	if rc.params.err != nil {
		return actionResult{}, rc.params.err
	}
	return actionResult{Location: fmt.Sprint("plans/", id), Plan: id}, do(rc.scopedStore.Plans, rc.ctx, id, rc.whoAndWhy())
}

// acceptAndStart first accepts the risks that the request names.
func acceptAndStart(rc *requestContext, start func(failures.Plans, context.Context, int64, failures.Act) error) (actionResult, error) {
	if rc.params.flag("accept_overflow") {
		if result, err := controlPlan(rc, failures.Plans.AcceptOverflow); err != nil {
			return result, err
		}
	}
	return controlPlan(rc, func(ps failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		if err := ps.AcceptRisks(ctx, id, rc.params.form["accept_risk"], by); err != nil {
			return err
		}
		return start(ps, ctx, id, by)
	})
}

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

func keepTrying(rc *requestContext) (actionResult, error) {
	o := failures.RetryOptions{
		For:          parseParam(&rc.params, "for", "a duration such as 8h", timetext.Duration),
		Interval:     parseParam(&rc.params, "interval", "a duration such as 5m", timetext.Duration),
		Tries:        int(rc.params.number("tries")),
		AfterRelease: rc.params.flag("after_release"),
	}
	return acceptAndStart(rc, func(ps failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return ps.KeepTrying(ctx, id, o, by)
	})
}

func announceRelease(rc *requestContext) (actionResult, error) {
	in := failures.Source{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	n, err := rc.scopedStore.Plans.AnnounceReleaseIn(rc.ctx, in, rc.params.text("release"), rc.whoAndWhy())
	return actionResult{Location: "plans", Count: n}, err
}

func pausePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Pause)
}

func cancelPlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, failures.Plans.Cancel)
}

func approvePlan(rc *requestContext) (actionResult, error) {
	return controlPlan(rc, func(ps failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return ps.Approve(ctx, id, rc.params.text("hash"), by)
	})
}

func setRate(rc *requestContext) (actionResult, error) {
	rate := rc.params.rate()
	if strings.TrimSpace(rc.params.text("rate")) == "" {
		return actionResult{}, httpErrorf(http.StatusBadRequest, "give a rate; 0 is no limit")
	}
	return controlPlan(rc, func(ps failures.Plans, ctx context.Context, id int64, by failures.Act) error {
		return ps.SetRate(ctx, id, rate, by)
	})
}

func undoPlan(rc *requestContext) (d actionResult, err error) {
	var undone int64
	d, err = controlPlan(rc, func(ps failures.Plans, ctx context.Context, id int64, by failures.Act) (err error) {
		undone, err = ps.Undo(ctx, id, by)
		return err
	})
	d.Count = undone
	return d, err
}

type planPage struct {
	Plan     *failures.Plan     `json:"plan"`
	Outcomes []planOutcome      `json:"outcomes"`
	Warnings []string           `json:"warnings,omitempty"`
	Changes  []string           `json:"changes,omitempty"` // of an edit; only for operators
	Titles   map[string]string  `json:"titles"`            // of its groups
	Selects  string             `json:"selects"`           // its filter in words
	Sample   []failures.Summary `json:"sample,omitempty"`
	Compared map[int64]string   `json:"compared,omitempty"` // the sample's values, by number; only for operators
	History  []failures.Event   `json:"history"`
	Items    []failures.Item    `json:"items"`
	Next     int64              `json:"next,omitempty"`

	FirstBody failures.FirstBody `json:"first_body,omitzero"` // of a replay that has not started

	OnlyHeld   map[string]bool  `json:"-"` // the groups that the store does not know
	Status     *failures.Status `json:"-"`
	Admin      bool             `json:"-"`
	All        bool             `json:"-"`
	MayOperate bool             `json:"-"`
	UndoUntil  time.Time        `json:"-"`
}

// OtherPlan describes a plan that has some of the messages which this one has selected.
func (page planPage) OtherPlan(id int64) advice.OtherPlan {
	return advice.FindOtherPlan(page.Status, id)
}

// planOutcome counts the messages of a plan that have ended in one way.
type planOutcome struct {
	Name    string `json:"name"`
	Count   int64  `json:"count"`
	Meaning string `json:"meaning"`
	Tone    string `json:"-"`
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
	items, failed := rc.scopedStore.Plans.Items(rc.ctx, p.ID, !page.All, rc.params.paging())
	page.History = history.Items
	page.Items = items.Items
	page.Next = items.Next
	slices.Reverse(page.History)
	if err != nil || failed != nil {
		return page, cmp.Or(err, failed)
	}
	page.Selects = p.Filter.Describe(p.MadeAt)
	if page.Sample, err = rc.scopedStore.Plans.Sample(rc.ctx, p.ID); err != nil {
		return page, err
	}
	page.Compared, err = rc.comparedValues(p.Filter, page.Sample)
	if err != nil {
		return page, err
	}
	if p.Stage == failures.Ready || p.Stage == failures.Asked {
		if page.FirstBody, err = rc.scopedStore.Plans.FirstBody(rc.ctx, p.ID); err != nil {
			return page, err
		}
	}
	page.Warnings = append(page.Warnings, page.FirstBody.Warnings(page.Plan.Wrappers)...)
	page.noteGrowth(rc.params.number("shown"))
	page.Changes, err = rc.editDiff(&p, &status)
	return page, err
}

// noteGrowth says why a yes to so many messages has led to the preview.
func (page *planPage) noteGrowth(shown int64) {
	if p := page.Plan; shown > 0 && p.Total > shown && p.Stage == failures.Ready {
		page.Warnings = slices.Insert(page.Warnings, 0, fmt.Sprintf("it has not started, because it now has %d messages and you were asked about %d", p.Total, shown))
	}
}

// addTitles lets the id stand for a group that retention has removed.
func (page *planPage) addTitles(rc *requestContext) {
	page.OnlyHeld = map[string]bool{}
	for id := range page.Plan.Groups {
		title, isOnlyHeld := titleInPlan(rc, page.Plan, id)
		page.Titles[id] = cmp.Or(title, id)
		page.OnlyHeld[id] = isOnlyHeld
	}
}

// LeftMalformed counts the malformed messages that it has refused.
func (page planPage) LeftMalformed() int64 { return page.Plan.Refused[queues.MalformedRefusal] }

func countSkipped(p *failures.Plan) (all int64) {
	for _, n := range p.Skipped {
		all += n
	}
	return all
}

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

// Headline says what the plan has done.
func (page planPage) Headline() string {
	p := page.Plan
	name := capitalize(fmt.Sprintf("%s of %s", p.Kind, textfmt.Amount(p.Total, "message")))
	switch {
	case p.Stage == failures.Ready:
		return name + " is ready"
	case !p.Stage.Active() && !p.Stage.Final():
		return name + " " + advice.StagePhrase(p)
	case p.Fates[failures.Waiting] > 0:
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

// replayResult only says that none has failed if something is known to have worked.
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
	case p.Quiet:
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

// RetryTerms says how long the plan goes on by itself.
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

// ConfirmsOverflow reports whether a start is a yes to the length limit that the page shows.
func (page planPage) ConfirmsOverflow() bool {
	return queues.YesAcceptsOverflow(page.Plan.Risks(page.Status))
}

// Newer selects the messages that have arrived since the plan was made.
func (page planPage) Newer() failures.Filter { return page.Plan.Filter.Without("upto") }

// firstItem returns a page with at most the first message of a plan. It fails if store does not cover the plan's queues.
func firstItem(ctx context.Context, store *failures.Store, plan int64) (failures.Page[failures.Item], error) {
	const onlyTroubled = false
	return store.Plans.Items(ctx, plan, onlyTroubled, failures.Paging{Size: 1})
}

package storebackend

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
)

// remotePlans works on plans, the bulk operations on stored messages, through the API of a console.
type remotePlans struct{ api *consoleapi.Client }

// remotePlanPage is the console's JSON for one plan, with a page of its messages. A caller that needs none of them asks
// for a page of size 1, since 0 means the default.
type remotePlanPage struct {
	Plan failures.Plan
	PlanDetails
	Items []failures.Item
	Next  int64
}

// remoteAction is the console's answer to an action. Plan is the id of a plan that it has made. Count is how many
// messages an undo has brought back, or for how many plans an announced release is new.
type remoteAction struct{ Plan, Count int64 }

func (ps remotePlans) getPage(ctx context.Context, id int64, query url.Values) (page remotePlanPage, err error) {
	err = ps.api.Get(ctx, fmt.Sprint("plans/", id), query, &page)
	return page, err
}

func (ps remotePlans) Get(ctx context.Context, id int64) (failures.Plan, error) {
	page, err := ps.getPage(ctx, id, params("size", 1))
	return page.Plan, err
}

func (ps remotePlans) Superseded(ctx context.Context, id int64, _ ...failures.DryRunBroker) (found failures.Superseded, err error) {
	err = ps.api.Get(ctx, fmt.Sprint("plans/", id, "/superseded"), nil, &found)
	return found, err
}

func (ps remotePlans) Details(ctx context.Context, p *failures.Plan, _ *Snapshot) (PlanDetails, error) {
	page, err := ps.getPage(ctx, p.ID, params("size", 1))
	details := page.PlanDetails
	// The console gives the id as the title of a group that retention has removed.
	maps.DeleteFunc(details.Titles, func(id, title string) bool { return title == id })
	for i, line := range details.Changes {
		details.Changes[i] = render.Printable(line)
	}
	if p.Edit != nil {
		details.Changes = slices.Insert(details.Changes, 0, p.Edit.What) // the edit in words precedes its diff
	}
	return details, err
}

func (ps remotePlans) Items(ctx context.Context, id int64, onlyTroubled bool, p failures.Paging) (failures.Page[failures.Item], error) {
	page, err := ps.getPage(ctx, id, params("all", !onlyTroubled, "from", p.From, "size", p.Size))
	return failures.Page[failures.Item]{Items: page.Items, Next: page.Next}, err
}

func (ps remotePlans) List(ctx context.Context, p failures.Paging) (failures.Page[failures.Plan], error) {
	var page struct {
		Plans []failures.Plan
		Next  int64
	}
	err := ps.api.Get(ctx, "plans", params("from", p.From, "size", p.Size), &page)
	return failures.Page[failures.Plan]{Items: page.Plans, Next: page.Next}, err
}

func (ps remotePlans) ChangeEdit(ctx context.Context, id int64, changes []string, by failures.Act) (failures.Plan, error) {
	form := params("why", by.Why)
	form["change"] = changes
	var made remoteAction
	if err := ps.api.Post(ctx, fmt.Sprint("plans/", id, "/edit"), form, &made); err != nil {
		return failures.Plan{}, err
	}
	return ps.Get(ctx, made.Plan)
}

func (ps remotePlans) postAction(ctx context.Context, id int64, action string, form url.Values) (done remoteAction, err error) {
	err = ps.api.Post(ctx, fmt.Sprint("plans/", id, "/", action), form, &done)
	return done, err
}

func (ps remotePlans) Start(ctx context.Context, id int64, o StartOptions, by failures.Act) error {
	action := "start"
	form := params("why", by.Why, "no_trial", o.DespiteFailures, "accept_overflow", o.AcceptOverflow, "accept_risk", o.AcceptRisks)
	if o.KeepTrying {
		action = "keep-trying"
		maps.Copy(form, params("for", o.For, "tries", o.Tries, "interval", o.Interval, "after_release", o.AfterRelease))
	} else if o.AfterRelease {
		action = "after-release"
	}
	_, err := ps.postAction(ctx, id, action, form)
	return err
}

func (ps remotePlans) Approve(ctx context.Context, id int64, hash string, by failures.Act) error {
	_, err := ps.postAction(ctx, id, "approve", params("hash", hash, "why", by.Why))
	return err
}

func (ps remotePlans) Pause(ctx context.Context, id int64, by failures.Act) error {
	_, err := ps.postAction(ctx, id, "pause", params("why", by.Why))
	return err
}

func (ps remotePlans) Cancel(ctx context.Context, id int64, by failures.Act) error {
	_, err := ps.postAction(ctx, id, "cancel", params("why", by.Why))
	return err
}

func (ps remotePlans) SetRate(ctx context.Context, id int64, rate float64, by failures.Act) error {
	// params would leave out the number 0, which lifts the limit, so pass the rate as text.
	_, err := ps.postAction(ctx, id, "rate", params("rate", fmt.Sprint(rate), "why", by.Why))
	return err
}

func (ps remotePlans) Undo(ctx context.Context, id int64, by failures.Act) (int64, error) {
	done, err := ps.postAction(ctx, id, "undo", params("why", by.Why))
	return done.Count, err
}

func (ps remotePlans) AnnounceRelease(ctx context.Context, in failures.Source, release string, by failures.Act) (int64, error) {
	var done remoteAction
	err := ps.api.Post(ctx, "releases", params("broker", in.Broker, "queue", in.Queue, "release", release, "why", by.Why), &done)
	return done.Count, err
}

// FinishDiscard polls until holdfast serve has carried the plan out.
func (ps remotePlans) FinishDiscard(ctx context.Context, id int64) error {
	for {
		p, err := ps.Get(ctx, id)
		if err != nil || !p.Stage.Active() {
			return err
		}
		s, err := remoteRecords(ps).Status(ctx) // both types only wrap the client
		if err != nil {
			return err
		}
		if !s.Served {
			return cmdutil.Incomplete("no holdfast serve runs on this store")
		}
		if err := WaitToPoll(ctx); err != nil {
			return err
		}
	}
}

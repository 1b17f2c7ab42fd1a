package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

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

package console

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file reads a [failures.Request] for a new plan from the parameters.

// requestReader reads which messages a plan should take, and how it should change them. It is [filterRequest] or
// [editRequest].
type requestReader func(*requestContext) (failures.Request, error)

// createPlan makes a plan, and leads to its page. The plan does nothing until it is started.
func (rc *requestContext) createPlan(read requestReader) (actionResult, error) {
	r, err := read.readWithOptions(rc)
	if err != nil {
		return actionResult{}, err
	}
	create := rc.scopedStore.Plans.Revise // a person may have come back from a preview
	if rc.isAPI {
		create = rc.scopedStore.Plans.New
	}
	p, err := create(rc.ctx, r, rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", p.ID), Plan: p.ID, Count: p.Total}, err
}

// dryRun is the handler that says what the plan would do, without making it.
func (read requestReader) dryRun(rc *requestContext) (failures.DryRun, error) {
	r, err := read.readWithOptions(rc)
	if err != nil {
		return failures.DryRun{}, err
	}
	return rc.scopedStore.Plans.DryRun(rc.ctx, r, rc.dryRunBrokers()...)
}

func (rc *requestContext) dryRunBrokers() (brokers []failures.DryRunBroker) {
	for _, b := range rc.Brokers {
		brokers = append(brokers, failures.DryRunBroker{Name: b.Name, Driver: b.Driver, Rules: b.Rules})
	}
	return brokers
}

// readWithOptions returns the whole request. If an option needs an admin, it also narrows rc.scopedStore to the queues
// of which the user is an admin.
func (read requestReader) readWithOptions(rc *requestContext) (failures.Request, error) {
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
		rc.scopedStore = rc.storeFor(Admin) // so the plan must lie within the queues that they administer
		if rc.user.Role() < Admin {
			return r, rc.missingRoleError(Admin, " to skip the trial, to set its patience, or to replay to another queue")
		}
	}
	return r, rc.params.err
}

// readPlanOptions adds the options that do not depend on how the messages were selected.
func readPlanOptions(rc *requestContext, r *failures.Request) {
	r.Rate = rc.params.rate()
	r.Malformed = rc.params.flag("malformed")
	r.AcceptOrigin = rc.params.flag("accept_origin")
	r.NoTrial = rc.params.flag("no_trial")
	r.RetryPermitted = rc.params.flag("retry_permitted")
	r.LeaveDoubtful = rc.params.flag("leave_doubtful")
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

// filterRequest is the [requestReader] for a plan of the messages that match a filter.
func filterRequest(rc *requestContext) (failures.Request, error) {
	r := readKindAndFilter(rc)
	if len(r.Filter.Parts()) == 0 {
		return r, httpErrorf(http.StatusBadRequest, "which messages? Give a filter as q, such as group:5b0c; state:failed takes all")
	}
	r.Changes = changeLines(rc)
	if wantsEdit(rc) && len(r.Changes) == 0 {
		return r, httpErrorf(http.StatusBadRequest, "what should change? Write a line such as set body.currency=EUR")
	}
	r.Limit = int(rc.params.number("limit"))
	r.IncludeHeld = includesHeld(rc, &r)
	// A dead letter may be a wrapper around the real message. A page accepts those, because its preview warns of them.
	isReplayFromPage := r.Kind == failures.Replay && !rc.isAPI
	r.AcceptWrappers = isReplayFromPage || rc.params.flag("accept_wrappers")
	return r, nil
}

// readKindAndFilter reads the kind of a plan, and the filter for its messages. It reports an error in rc.params.err.
func readKindAndFilter(rc *requestContext) failures.Request {
	r := failures.Request{Kind: failures.Kind(rc.params.text("kind")), Filter: rc.params.filter()}
	if wantsEdit(rc) {
		r.Kind = failures.Replay
	}
	const maxNumbers = 1000
	numbers := rc.params.form["number"]
	if len(numbers) > 0 { // numbers in a filter are alternatives, so the old ones would stay selected
		r.Filter = r.Filter.Without("number")
	}
	for _, number := range numbers[:min(len(numbers), maxNumbers)] {
		r.Filter = r.Filter.And("number", number)
	}
	switch {
	case r.Kind != failures.Replay && r.Kind != failures.Discard:
		rc.params.err = httpErrorf(http.StatusBadRequest, "kind must be replay or discard")
	case len(numbers) > maxNumbers:
		rc.params.err = httpErrorf(http.StatusBadRequest, "name at most %d messages by their numbers, or use a filter", maxNumbers)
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

// includesHeld reports whether a plan also takes held messages. A replay does by default, unless a program has fixed
// its selection among the stored messages, with upto: or place:. It has then counted or listed what it wants to
// replay, and held messages would come on top of that.
func includesHeld(rc *requestContext, r *failures.Request) bool {
	if rc.params.text("include_held") != "" {
		return rc.params.flag("include_held")
	}
	selectsOnlyStored := r.Filter.Has("upto") || r.Filter.Has("place")
	return r.Kind == failures.Replay && (!rc.isAPI || !selectsOnlyStored)
}

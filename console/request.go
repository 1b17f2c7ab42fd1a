package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file has the path of every request. [console.serve] makes a [requestContext], [requestContext.handle] checks the
// sender and the parameters and runs the route's handler, and its result or error is written as JSON or as a page.

// requestContext is the state of one HTTP request. Each handler gets it, under the name rc.
//
// It embeds the [console], and so the [Config]. Thus rc.Store, rc.Brokers, rc.Mirror and rc.poller are shared by all
// requests, and are not limited to the user's queues. Most handlers use scopedStore instead.
type requestContext struct {
	*console
	w     http.ResponseWriter
	r     *http.Request
	ctx   context.Context // ends when the client leaves; for a POST, after actionTimeout instead
	isAPI bool            // the path is under /api/v1/, so the answer is JSON and not a page

	// user has sent the request. It is nil on a route that anyone may use, if the console has a login.
	user *principal

	// scopedStore is the failure store, limited to the queues for which the user has the route's role. Whatever lies
	// outside them is not found. For another role, use [requestContext.storeFor].
	scopedStore *failures.Store

	params params // from the path, the query and the body

	names *resolve.Table // see [requestContext.queueSpellings]

	// cannotWrite is set if the server in this process could not write to its database when the request came.
	cannotWrite *incident.Incident

	// changeToken goes into a page that the browser should keep up to date: see [changeNotifier]. A handler clears it
	// to stop the updates of a page that is expensive to make.
	changeToken string
}

// actionTimeout bounds a POST. A POST goes on when its client leaves. A browser drops its request at a second click,
// which could otherwise leave an action half done.
const actionTimeout = 10 * time.Minute

// serve returns the HTTP handler of a route, either for its page or for its path in the API.
func (c *console) serve(r route, isAPI bool) http.HandlerFunc {
	return func(w http.ResponseWriter, request *http.Request) {
		rc := &requestContext{
			console: c, w: w, r: request, ctx: request.Context(), isAPI: isAPI,
			params: params{pathValue: request.PathValue},
		}
		rc.cannotWrite = c.cannotWriteIncident()
		if request.Method == http.MethodPost {
			var cancel context.CancelFunc
			rc.ctx, cancel = context.WithTimeout(context.WithoutCancel(rc.ctx), actionTimeout)
			defer cancel()
		}
		result, err := rc.handle(r)
		if err == nil {
			err = rc.writeResult(r, result)
		}
		if err == nil {
			return
		}
		// A pause that was refused for its risks is shown as a question, and not as an error.
		if asked := askAboutPause(rc, err); !asked {
			rc.respondWithError(err)
		}
	}
}

// handle checks the sender and the parameters, and runs the route's handler.
func (rc *requestContext) handle(r route) (result any, err error) {
	if err := rc.authorize(r); err != nil {
		return nil, err
	}
	// A consumer's report is JSON and not a form, so its handler reads the body itself.
	if r.takesReport {
		return r.run(rc)
	}
	rc.noteVisit(r) // keeps a temporary copy of the failure queues up to date
	rc.r.Body = http.MaxBytesReader(rc.w, rc.r.Body, r.maxBody())
	if rc.params.form, err = readForm(rc.r, r.maxBody()); err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "the request cannot be read: %v", err)
	}
	if rc.isAPI { // pages have further parameters, which the table of routes does not list
		if err := r.checkParams(rc.params.form); err != nil {
			return nil, err
		}
	}
	rc.normalizeQueueParam(r)
	if err := rc.refuseFormOfEarlierCopy(); err != nil {
		return nil, err
	}
	// An HTML form cannot set a header, so it has its key in the hidden field "once".
	if key := cmp.Or(rc.r.Header.Get("Idempotency-Key"), rc.params.text("once")); key != "" && r.acceptsIdempotencyKey() {
		return rc.runIdempotent(key, r)
	}
	if r.autoRefreshes() && rc.user.Role() >= Reader {
		rc.changeToken = rc.notifier.cachedToken()
	}
	result, err = r.run(rc)
	if rc.params.err != nil {
		return nil, rc.params.err
	}
	return result, err
}

// checkParams refuses a parameter that the route does not take, and several values where it reads one. Otherwise a
// misspelt limit, or a filter that was sent in two halves, could make a plan that takes far more messages than was
// meant.
func (r route) checkParams(form url.Values) error {
	for name, values := range form {
		switch {
		case !slices.Contains(r.params, name):
			return httpErrorf(http.StatusBadRequest, "this request takes no parameter %.60q, only these: %s", name, strings.Join(r.params, ", "))
		case len(values) > 1 && !parameterSpecs[name].isList():
			return httpErrorf(http.StatusBadRequest, "%s takes only one value", name)
		}
	}
	return nil
}

// authorize finds the sender, checks their role, and sets rc.user and rc.scopedStore. It is the only place that lets a
// request in.
func (rc *requestContext) authorize(r route) (err error) {
	// With a login, the routes for signing in and for the assets are open to all. Without a login, they go through
	// authenticate too, because it refuses requests from other machines.
	if r.role == anyone && rc.Access.Guarded() {
		return nil
	}
	if rc.user, err = rc.auth.authenticate(rc.r); err != nil {
		return err
	}
	if rc.user.isReporter() {
		if !r.takesReport {
			return errOnlyReports
		}
		// Reporter ranks below every other role. For this one request, its token gets the role that the route needs.
		rc.user.Permissions[0].Role = r.role
	}
	rc.scopedStore = rc.storeFor(r.role)
	return rc.checkRole(r)
}

func (rc *requestContext) checkRole(r route) error {
	switch {
	case rc.user.Role() < r.role:
		return rc.missingRoleError(r.role, "")
	case r.needsAllQueues && !rc.storeFor(r.role).Whole():
		return rc.missingRoleError(r.role, " for all queues")
	}
	return nil
}

func (rc *requestContext) missingRoleError(role Role, where string) error {
	return httpErrorf(http.StatusForbidden, "you need the role %v%s: ask %s", role, where, rc.whomToAsk())
}

func (c *console) whomToAsk() string { return cmp.Or(c.Access.Ask, "whoever runs this console") }

// whoAndWhy returns the user's name and the reason that they have given, for the audit log.
func (rc *requestContext) whoAndWhy() failures.Act {
	return failures.Act{By: rc.user.Name, Why: strings.TrimSpace(rc.params.text("why"))}
}

package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/store"
)

// This file has the path of every request. [console.serve] makes a [requestContext], [requestContext.handle] checks the
// sender and the parameters and runs the route's handler, and response.go writes the result.

// requestContext is the state of one HTTP request. Each handler gets it, under the name rc.
//
// It embeds the [console], and so the [Config]. Thus rc.Store, rc.Brokers, rc.Mirror and rc.poller are shared by all
// requests, and are not limited to the user's queues. A handler reads and changes messages through scopedStore.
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

	names *resolve.Table // see [requestContext.queueNames]

	// cannotWrite is set if the server in this process could not write to its database when the request came.
	cannotWrite *incident.Incident

	// changeToken goes into a page that the browser should keep up to date: see [changeNotifier]. A handler clears it
	// to stop the updates of a page that is expensive to make.
	changeToken string
}

// actionResult is the result of a handler that changes something, or that only leads to another page. A browser is
// redirected to Location, and a program gets the fields as JSON.
type actionResult struct {
	Location string `json:"page"`            // the page that shows the result, relative to the console
	Plan     int64  `json:"plan,omitempty"`  // the id of the plan that was made or changed, if any
	Count    int64  `json:"count,omitempty"` // how many messages, rows or plans the action concerns

	Warnings []string `json:"warnings,omitempty"`
}

// rawResponse is the result of a handler that writes its own response, such as a download. It is called after the
// handler has returned without an error.
type rawResponse func() error

var rawResponseType = reflect.TypeFor[rawResponse]()

// actionTimeout bounds a POST. A browser drops its request at a second click, so a POST does not end with its
// connection: that could leave an action half done.
const actionTimeout = 10 * time.Minute

// serve returns the HTTP handler of a route, either for its page or for its path in the API.
func (c *console) serve(r route, isAPI bool) http.HandlerFunc {
	return func(w http.ResponseWriter, request *http.Request) {
		rc := &requestContext{console: c, w: w, r: request, ctx: request.Context(), isAPI: isAPI, params: params{pathValue: request.PathValue}}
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
		if err != nil && !askAboutPause(rc, err) {
			rc.writeError(err)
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
	rc.noteVisit(r)
	rc.r.Body = http.MaxBytesReader(rc.w, rc.r.Body, r.maxBody())
	if rc.params.form, err = readForm(rc.r, r.maxBody()); err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "the request cannot be read: %v", err)
	}
	if err := r.checkParams(rc.params.form); rc.isAPI && err != nil {
		return nil, err
	}
	rc.resolveQueueParam(r)
	if err := rc.refuseFormOfOtherCopy(); err != nil {
		return nil, err
	}
	// A browser cannot set the header, so a form has its key in the hidden field "once".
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
		case len(values) > 1 && !strings.HasSuffix(parameters[name][0], "s"):
			return httpErrorf(http.StatusBadRequest, "%s takes only one value", name)
		}
	}
	return nil
}

// authorize finds the sender, checks their role, and sets rc.user and rc.scopedStore. It is the only place that lets a
// request in.
func (rc *requestContext) authorize(r route) (err error) {
	// A console without a login answers only on localhost, which authenticate checks. So there, no route skips it.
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

// relativeRoot returns the relative URL that leads from the requested page to the top of the console, such as "./../".
func (rc *requestContext) relativeRoot() string {
	return "./" + strings.Repeat("../", strings.Count(rc.r.URL.EscapedPath(), "/")-1)
}

func (rc *requestContext) writeResult(r route, result any) error {
	if write, ok := result.(rawResponse); ok {
		return write()
	}
	if rc.isAPI {
		return rc.writeJSON(http.StatusOK, result)
	}
	if action, ok := result.(actionResult); ok {
		// http.Redirect would make the URL absolute, and it does not know the prefix under which the console is
		// mounted.
		rc.w.Header().Set("Location", rc.relativeRoot()+action.Location)
		rc.w.WriteHeader(http.StatusSeeOther)
		return nil
	}
	return rc.render(http.StatusOK, r.page, result)
}

func (rc *requestContext) writeJSON(status int, result any) error {
	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	rc.w.Header().Set("Content-Type", "application/json")
	rc.w.WriteHeader(status)
	_, _ = textfmt.TerminalJSON(rc.w).Write(append(text, '\n')) // an error means that the client has left
	return nil
}

// setAttachment makes the response a file that no browser shows or runs.
func (rc *requestContext) setAttachment(name string) {
	rc.w.Header().Set("Content-Type", "application/octet-stream")
	rc.w.Header().Set("Content-Disposition", `attachment; filename="`+name+`"`)
}

// streamJSONLines sends a file with one JSON line for each value that produce passes to write. After the first line it
// is too late for an error status. An error then breaks the connection, so that the client does not take a part of the
// file for the whole.
func (rc *requestContext) streamJSONLines(name string, produce func(write func(any) error) error) rawResponse {
	return func() error {
		out, begun := json.NewEncoder(textfmt.TerminalJSON(rc.w)), false
		rc.setAttachment(name)
		err := produce(func(line any) error {
			begun = true
			return out.Encode(line)
		})
		if err != nil && begun {
			panic(http.ErrAbortHandler)
		}
		return err
	}
}

// httpError is an error with the status and the text that the user gets. Its cause goes only into the log.
type httpError struct {
	status int
	text   string
	cause  error
}

func (e *httpError) Error() string { return e.text }

func httpErrorf(status int, format string, args ...any) error {
	return &httpError{status: status, text: fmt.Sprintf(format, args...)}
}

var statusByError = map[error]int{
	failures.ErrInvalid: http.StatusBadRequest, failures.ErrNotFound: http.StatusNotFound, failures.ErrConflict: http.StatusConflict,
	failures.ErrOutside: http.StatusForbidden, failures.ErrNoStore: http.StatusServiceUnavailable,
}

// httpErrorOf decides what the user gets for an error. The text of an unexpected one stays in the log.
func httpErrorOf(err error) *httpError {
	if known, ok := errors.AsType[*httpError](err); ok {
		return known
	}
	for class, status := range statusByError {
		if errors.Is(err, class) {
			return &httpError{status: status, text: err.Error()}
		}
	}
	for _, class := range []error{store.ErrUnreachable, store.ErrBusy, store.ErrFull, store.ErrSchema, context.DeadlineExceeded} {
		if errors.Is(err, class) {
			return &httpError{http.StatusServiceUnavailable, fmt.Sprintf("the database does not work now (%v); new failures stay in their queues meanwhile", class), err}
		}
	}
	return &httpError{http.StatusInternalServerError, "something went wrong; the console's log says what", err}
}

type errorResponse struct {
	Error  string `json:"error"`
	Status int    `json:"status"`
}

// explainNotFound adds a hint if a user who has only some queues asks for a group, a message or a plan that is not
// found: they may have followed a link from another team. The text is the same whether the thing exists or not. Other
// errors are returned as they are.
func (rc *requestContext) explainNotFound(err error) error {
	linked := rc.r.PathValue("group")+rc.r.PathValue("number")+rc.r.PathValue("plan") != ""
	if !linked || rc.r.Method != http.MethodGet || !errors.Is(err, failures.ErrNotFound) || rc.scopedStore == nil || rc.scopedStore.Whole() {
		return err
	}
	missing, _, _ := strings.Cut(err.Error(), ": ")
	return httpErrorf(http.StatusNotFound, "%s in your queues. If it belongs to another team, ask %s", missing, rc.whomToAsk())
}

func (rc *requestContext) writeError(err error) {
	r := rc.withWriteError(httpErrorOf(rc.explainNotFound(err)))
	if r.cause != nil && rc.r.Context().Err() == nil {
		rc.Logger.Error("holdfast: the console could not answer", "route", rc.r.Pattern, "error", r.cause)
	}
	page := "problem"
	rc.w.Header().Del("Content-Disposition")
	if r.status == http.StatusUnauthorized {
		page = "sign-in"
		rc.w.Header().Set("WWW-Authenticate", `Bearer realm="holdfast"`)
	}
	if p := (errorResponse{r.text, r.status}); rc.isAPI {
		_ = rc.writeJSON(r.status, p) // it has only a text and a number
	} else if rc.render(r.status, page, p) != nil {
		http.Error(rc.w, r.text, r.status)
	}
}

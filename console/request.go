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

// requestContext holds the state of one HTTP request.
type requestContext struct {
	*console
	w   http.ResponseWriter
	r   *http.Request
	ctx context.Context
	api bool

	user   *principal
	scoped *failures.Store // the queues for which the person has the route's role
	params params

	names *resolve.Table // see [requestContext.queueNames]

	// outage is set if the server could not write when the request came.
	outage *incident.Incident

	// changeToken is set for a page that the browser should keep up to date.
	changeToken string
}

// actionResult is the result of an action.
type actionResult struct {
	Location string `json:"page"` // that shows the result, relative to the console
	Plan     int64  `json:"plan,omitempty"`
	Count    int64  `json:"count,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
}

// rawResponse is a result that writes the response itself.
type rawResponse func() error

var rawResponseType = reflect.TypeFor[rawResponse]()

// actionTimeout bounds an action. It goes on if the browser leaves, so that a second click leaves nothing half done.
const actionTimeout = 10 * time.Minute

func (c *console) serve(r route, api bool) http.HandlerFunc {
	return func(w http.ResponseWriter, request *http.Request) {
		rc := &requestContext{console: c, w: w, r: request, ctx: request.Context(), api: api, params: params{pathValue: request.PathValue}}
		rc.outage = c.writeOutage()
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

func (rc *requestContext) handle(r route) (result any, err error) {
	if err := rc.authorize(r); err != nil {
		return nil, err
	}
	if r.takesReport {
		return r.run(rc)
	}
	rc.noteVisit(r)
	rc.r.Body = http.MaxBytesReader(rc.w, rc.r.Body, r.maxBody())
	if rc.params.form, err = readForm(rc.r, r.maxBody()); err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "the request cannot be read: %v", err)
	}
	if err := r.checkParams(rc.params.form); rc.api && err != nil {
		return nil, err
	}
	rc.resolveQueueParam(r)
	if err := rc.refuseFormOfOtherCopy(); err != nil {
		return nil, err
	}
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

// checkParams refuses what the route would ignore. A misspelt limit, or half of a filter, must not make a plan of everything.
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

// authorize is the only place that lets a request in.
func (rc *requestContext) authorize(r route) (err error) {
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
		rc.user.Permissions[0].Role = r.role
	}
	rc.scoped = rc.storeFor(r.role)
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

func (rc *requestContext) act() failures.Act {
	return failures.Act{By: rc.user.Name, Why: strings.TrimSpace(rc.params.text("why"))}
}

// relativeRoot leads from the requested page to the top of the console.
func (rc *requestContext) relativeRoot() string {
	return "./" + strings.Repeat("../", strings.Count(rc.r.URL.EscapedPath(), "/")-1)
}

func (rc *requestContext) writeResult(r route, result any) error {
	if write, ok := result.(rawResponse); ok {
		return write()
	}
	if rc.api {
		return rc.writeJSON(http.StatusOK, result)
	}
	if d, ok := result.(actionResult); ok {
		rc.w.Header().Set("Location", rc.relativeRoot()+d.Location) // http.Redirect would make it absolute, without the prefix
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
	_, _ = textfmt.TerminalJSON(rc.w).Write(append(text, '\n')) // the client has left
	return nil
}

// setAttachment makes the response a file that no browser shows or runs.
func (rc *requestContext) setAttachment(name string) {
	rc.w.Header().Set("Content-Type", "application/octet-stream")
	rc.w.Header().Set("Content-Disposition", `attachment; filename="`+name+`"`)
}

// streamJSONLines sends a file of JSON lines. An error after the first line breaks the connection, so that nobody takes a part for the whole.
func (rc *requestContext) streamJSONLines(name string, each func(write func(any) error) error) rawResponse {
	return func() error {
		out, begun := json.NewEncoder(textfmt.TerminalJSON(rc.w)), false
		rc.setAttachment(name)
		err := each(func(line any) error {
			begun = true
			return out.Encode(line)
		})
		if err != nil && begun {
			panic(http.ErrAbortHandler)
		}
		return err
	}
}

// refusal is an HTTP error whose text is shown to the user. Its cause is only for the log.
type refusal struct {
	status int
	text   string
	cause  error
}

func (r *refusal) Error() string { return r.text }

func httpErrorf(status int, format string, args ...any) error {
	return &refusal{status: status, text: fmt.Sprintf(format, args...)}
}

var statusByError = map[error]int{
	failures.ErrInvalid: http.StatusBadRequest, failures.ErrNotFound: http.StatusNotFound, failures.ErrConflict: http.StatusConflict,
	failures.ErrOutside: http.StatusForbidden, failures.ErrNoStore: http.StatusServiceUnavailable,
}

func refusalOf(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r
	}
	for class, status := range statusByError {
		if errors.Is(err, class) {
			return &refusal{status: status, text: err.Error()}
		}
	}
	for _, class := range []error{store.ErrUnreachable, store.ErrBusy, store.ErrFull, store.ErrSchema, context.DeadlineExceeded} {
		if errors.Is(err, class) {
			return &refusal{http.StatusServiceUnavailable, fmt.Sprintf("the database does not work now (%v); new failures stay in their queues meanwhile", class), err}
		}
	}
	return &refusal{http.StatusInternalServerError, "something went wrong; the console's log says what", err}
}

type errorResponse struct {
	Error  string `json:"error"`
	Status int    `json:"status"`
}

// withinOwnQueues is for a link from another team. It says the same whether the thing exists or not.
func (rc *requestContext) withinOwnQueues(err error) error {
	linked := rc.r.PathValue("group")+rc.r.PathValue("number")+rc.r.PathValue("plan") != ""
	if !linked || rc.r.Method != http.MethodGet || !errors.Is(err, failures.ErrNotFound) || rc.scoped == nil || rc.scoped.Whole() {
		return err
	}
	missing, _, _ := strings.Cut(err.Error(), ": ")
	return httpErrorf(http.StatusNotFound, "%s in your queues. If it belongs to another team, ask %s", missing, rc.whomToAsk())
}

func (rc *requestContext) writeError(err error) {
	r := rc.withOutage(refusalOf(rc.withinOwnQueues(err)))
	if r.cause != nil && rc.r.Context().Err() == nil {
		rc.Logger.Error("holdfast: the console could not answer", "route", rc.r.Pattern, "error", r.cause)
	}
	page := "problem"
	rc.w.Header().Del("Content-Disposition")
	if r.status == http.StatusUnauthorized {
		page = "sign-in"
		rc.w.Header().Set("WWW-Authenticate", `Bearer realm="holdfast"`)
	}
	if p := (errorResponse{r.text, r.status}); rc.api {
		_ = rc.writeJSON(r.status, p) // it has only a text and a number
	} else if rc.render(r.status, page, p) != nil {
		http.Error(rc.w, r.text, r.status)
	}
}

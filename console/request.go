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
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/store"
)

// This file has the path of every request. [console.serve] makes a [requestContext], [requestContext.handle] checks the
// sender and the parameters and runs the route's handler, and its result or error is written as JSON or as a page.

// requestContext is the state of one HTTP request. Each handler gets it, under the name rc.
//
// It embeds the [console], and so the [Config]. Thus rc.Store, rc.Brokers and rc.Mirror are shared by all
// requests, and are not limited to the user's queues. Most handlers use scopedStore instead.
type requestContext struct {
	*console
	w     http.ResponseWriter
	r     *http.Request
	ctx   context.Context // ends when the client leaves; for a POST, after actionTimeout instead
	isAPI bool            // the path is under /api/v1/, so the answer is JSON and not a page

	// user has sent the request. It is nil on a route that anyone may use, if the console has a login. It is also nil for
	// a user of this machine whom the console does not admit: see [route.isOpenToAllLocalUsers].
	user *principal

	// scopedStore is the failure store, limited to the queues for which the user has the route's role. Whatever lies
	// outside them is not found. For another role, use [requestContext.storeFor].
	scopedStore *failures.Store

	tracker failures.Tracker // follows the searches of scopedStore; zero unless the route is [route.stoppable]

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
		// Some refusals are shown as a form with what the user has typed, and not as an error.
		if asked := askAboutPause(rc, err) || askAboutNotes(rc, err); !asked {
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
	if r.isAction(&rc.params) {
		return rc.runAction(r)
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
	rc.user, err = rc.auth.authenticate(rc.r)
	if _, isOtherUser := errors.AsType[notAdmittedError](err); isOtherUser && r.isOpenToAllLocalUsers() {
		return nil
	}
	if err != nil {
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
	return failures.Act{By: rc.user.Name, Why: strings.TrimSpace(rc.params.text("why")), NoPerson: rc.user.noPerson}
}

// params reads the parameters of a request. Its methods return no error: they return a zero value, and record the error
// in err. [requestContext.handle] reports that after the handler has run, so a handler that changes something must
// check err first.
type params struct {
	form      url.Values
	pathValue func(name string) string
	err       error // of the first parameter that could not be read
}

// readForm returns the query of a GET, and the query and the body of a POST. The body is a form, or a JSON object whose
// values are strings, numbers, booleans or lists of them. maxBytes is only for the error's text.
func readForm(r *http.Request, maxBytes int64) (url.Values, error) {
	contentType := r.Header.Get("Content-Type")
	if r.Method != http.MethodPost {
		return url.ParseQuery(r.URL.RawQuery)
	}
	if r.ContentLength == 0 || strings.HasPrefix(contentType, "application/x-www-form-urlencoded") {
		err := r.ParseForm()
		return r.Form, err
	}
	var object map[string]any
	body := json.NewDecoder(r.Body)
	body.UseNumber()
	if body.Decode(&object) != nil {
		return nil, fmt.Errorf("send a form or a JSON object of at most %d bytes", maxBytes)
	}
	form := r.URL.Query()
	for name, value := range object {
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		} else if len(list) == 0 && name == "number" {
			// "number" lists the messages to replay or discard. A script whose search has found none would send an
			// empty list. If that were ignored, the request would take all that its filter matches.
			return nil, errors.New("number is an empty list")
		}
		for _, one := range list {
			switch one.(type) {
			case string, bool, json.Number:
				form.Add(name, fmt.Sprint(one))
			default:
				return nil, fmt.Errorf("%.60q must be a text, a number, true or false", name)
			}
		}
	}
	return form, nil
}

func (p *params) text(name string) string { return p.form.Get(name) }

// filter returns the parameter q: a search in the store's filter language, such as "queue:orders since:2h".
func (p *params) filter() failures.Filter {
	return failures.Filter(strings.TrimSpace(p.text("q")))
}

// parseParam reads a wildcard of the path, or else a parameter. A missing one is zero. If parse fails, it sets p.err.
// want describes a valid value for that error, as in "a whole number".
func parseParam[T any](p *params, name, want string, parse func(string) (T, error)) (value T) {
	text := cmp.Or(p.pathValue(name), strings.TrimSpace(p.text(name)))
	if text == "" {
		return value
	}
	value, err := parse(text)
	if err != nil {
		p.err = cmp.Or(p.err, httpErrorf(http.StatusBadRequest, "%s must be %s, not %.60q", name, want, text))
	}
	return value
}

// number reads a whole number that is not negative. It must be below 2^62, so it fits an int64 with room to add to it.
func (p *params) number(name string) int64 {
	bits := 62
	if name == "plan" { // a plan's id is a 32-bit integer in the database
		bits = 31
	}
	parse := func(text string) (uint64, error) { return strconv.ParseUint(text, 10, bits) }
	return int64(parseParam(p, name, "a whole number", parse))
}

func (p *params) flag(name string) bool {
	return parseParam(p, name, "true or false", strconv.ParseBool)
}

// rate also reads a decimal comma, which is all that the keypad of many phones has. It refuses one before three digits,
// since 1,000 may mean one or a thousand.
func (p *params) rate() float64 {
	return parseParam(p, "rate", "a number of messages a second, such as 1000 or 2.5", func(text string) (float64, error) {
		if whole, fraction, hasComma := strings.Cut(text, ","); hasComma && len(fraction) != 3 {
			text = whole + "." + fraction
		}
		return strconv.ParseFloat(text, 64)
	})
}

const maxPageSize = 1000

func (p *params) paging() failures.Paging {
	size := parseParam(p, "size", fmt.Sprint("1 to ", maxPageSize), func(text string) (int, error) {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxPageSize {
			return 0, strconv.ErrRange
		}
		return n, nil
	})
	return failures.Paging{From: p.number("from"), Size: size}
}

// source returns the source queue that the parameters "broker" and "queue" name.
func (p *params) source() incident.Source {
	return incident.Source{Broker: p.text("broker"), Queue: p.text("queue")}
}

// inOneSnapshot makes all of a handler's queries use one snapshot of the database, which saves most round trips. It is
// for routes that write nothing. A request with a filter keeps its separate transactions, because its search could hold
// the connection for long.
func (r route) inOneSnapshot() route {
	run := r.run
	r.run = func(rc *requestContext) (result any, err error) {
		if rc.params.filter() != "" {
			return run(rc)
		}
		outer := rc.ctx
		shared, end := sqldb.ShareRead(outer)
		rc.ctx = shared
		defer func() {
			rc.ctx = outer
			err = cmp.Or(end(), err)
		}()
		// If a query of the shared read fails, only end reports that. The deferred function therefore prefers its error.
		err = sqldb.Together(shared, func() (err error) {
			result, err = run(rc)
			return err
		})
		return result, err
	}
	return r
}

// This section writes a handler's result: as JSON for the API, and as a page or a redirect for a browser.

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

// relativeRoot returns the relative URL that leads from the requested page to the top of the console, such as "./../".
func (rc *requestContext) relativeRoot() string {
	return "./" + strings.Repeat("../", strings.Count(rc.r.URL.EscapedPath(), "/")-1)
}

// writeJSON sends result. It escapes the characters that a terminal would obey or not show, such as control codes.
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
		out := json.NewEncoder(textfmt.TerminalJSON(rc.w))
		begun := false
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

// This section turns a handler's error into a response: JSON for the API, and a page for a browser.

// httpError is an error with the status and the text that the user gets. Its cause goes only into the log. Without a
// cause, nothing is logged.
type httpError struct {
	status int
	text   string
	cause  error
}

func (e *httpError) Error() string { return e.text }

func httpErrorf(status int, format string, args ...any) error {
	return &httpError{status: status, text: fmt.Sprintf(format, args...)}
}

var statusBySentinel = map[error]int{
	failures.ErrInvalid: http.StatusBadRequest, failures.ErrNotFound: http.StatusNotFound, failures.ErrConflict: http.StatusConflict,
	failures.ErrOutside: http.StatusForbidden, failures.ErrNoStore: http.StatusServiceUnavailable,
	failuredb.ErrNotMigrated: http.StatusServiceUnavailable,
}

// httpErrorOf decides what the user gets for an error. The text of an unexpected one stays in the log.
func httpErrorOf(err error) *httpError {
	if known, ok := errors.AsType[*httpError](err); ok {
		return known
	}
	for sentinel, status := range statusBySentinel {
		if errors.Is(err, sentinel) {
			return &httpError{status: status, text: err.Error()}
		}
	}
	for _, sentinel := range []error{store.ErrUnreachable, store.ErrBusy, store.ErrFull, store.ErrSchema, context.DeadlineExceeded} {
		if errors.Is(err, sentinel) {
			return &httpError{http.StatusServiceUnavailable, fmt.Sprintf("the database does not work now (%v); new failures stay in their queues meanwhile", sentinel), err}
		}
	}
	return &httpError{http.StatusInternalServerError, "something went wrong; the console's log says what", err}
}

type errorResponse struct {
	Error  string `json:"error"`
	Status int    `json:"status"`
}

func (rc *requestContext) respondWithError(err error) {
	failure := rc.withWriteError(httpErrorOf(rc.explainNotFound(err)))
	if failure.cause != nil && rc.r.Context().Err() == nil {
		rc.Logger.Error("holdfast: the console could not answer", "route", rc.r.Pattern, "error", failure.cause)
	}
	page := "problem"
	rc.w.Header().Del("Content-Disposition")                                   // a download that has failed must not be saved as a file
	providerHasFailed := rc.r.Pattern == "GET /sign-in" && rc.Access.Guarded() // a token works while the provider is down
	if failure.status == http.StatusUnauthorized || providerHasFailed {
		page = "sign-in"
	}
	if failure.status == http.StatusUnauthorized {
		rc.w.Header().Set("WWW-Authenticate", `Bearer realm="holdfast"`)
	}
	response := errorResponse{failure.text, failure.status}
	if rc.isAPI {
		_ = rc.writeJSON(failure.status, response) // a text and a number can always be marshalled
		return
	}
	if err := rc.render(failure.status, page, response); err != nil {
		http.Error(rc.w, failure.text, failure.status)
	}
}

// explainNotFound adds a hint if a user who has only some queues asks for a group, a message or a plan that is not
// found: they may have followed a link from another team. The text is the same whether the thing exists or not. Other
// errors are returned as they are.
func (rc *requestContext) explainNotFound(err error) error {
	pathNamesItem := rc.r.PathValue("group")+rc.r.PathValue("number")+rc.r.PathValue("plan") != ""
	asksForItem := pathNamesItem && rc.r.Method == http.MethodGet
	hasOnlySomeQueues := rc.scopedStore != nil && !rc.scopedStore.Whole()
	if !asksForItem || !hasOnlySomeQueues || !errors.Is(err, failures.ErrNotFound) {
		return err
	}
	missing, _, _ := strings.Cut(err.Error(), ": ") // the part that says what was not found
	return httpErrorf(http.StatusNotFound, "%s in your queues. If it belongs to another team, ask %s", missing, rc.whomToAsk())
}

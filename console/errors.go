package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/store"
)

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
	rc.w.Header().Del("Content-Disposition") // a download that has failed must not be saved as a file
	if failure.status == http.StatusUnauthorized {
		page = "sign-in"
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

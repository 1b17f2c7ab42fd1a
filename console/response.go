package console

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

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

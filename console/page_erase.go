package console

import (
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
)

// erasePage previews or confirms the erasure of one customer's data from the store.
type erasePage struct {
	failures.Erasure
	Field string `json:"-"` // the field in which the value identifies the customer; may be empty
	value string
}

// LinkTo returns the page of an uncertain match, or "" if it has none.
func (erasePage) LinkTo(m failures.UncertainMatch) string {
	switch m.Kind {
	case "stored":
		return "messages/" + m.Name
	case "held":
		return "held/" + m.Name + "?" + url.Values{"broker": {m.Broker}, "queue": {m.Queue}}.Encode()
	}
	return ""
}

// Value returns the address or id to erase, for the form that confirms a preview. It is left out of the JSON, because a
// client may store that.
func (p erasePage) Value() string { return p.value }

// showErase returns the empty form, or an error if the store is only a temporary copy of a broker's messages.
func showErase(rc *requestContext) (erasePage, error) {
	if rc.Mirror != nil {
		return erasePage{}, httpErrorf(http.StatusNotFound, "a temporary copy cannot erase: the messages are on the broker")
	}
	return erasePage{}, nil
}

// eraseValue shows what an erasure would remove. With "confirm" and the hash of that preview, it erases.
func eraseValue(rc *requestContext) (erasePage, error) {
	page, err := showErase(rc) // refuses a temporary copy
	if err != nil {
		return page, err
	}
	request := readErasureRequest(&rc.params)
	switch {
	case rc.params.err != nil:
		err = rc.params.err
	case rc.r.URL.Query().Has("value"):
		err = httpErrorf(http.StatusBadRequest, "send the value in the body: URLs are logged")
	case rc.params.flag("confirm"):
		page.Erasure, err = rc.Store.Erase(rc.ctx, request, rc.params.text("hash"), rc.whoAndWhy())
		if errors.Is(err, failures.ErrIncomplete) { // it was carried out, and the result says what it has left
			err = nil
		}
	default:
		page.Field = request.Field
		page.value = request.Value
		page.Erasure, err = rc.Store.PreviewErase(rc.ctx, request)
	}
	return page, err
}

// readErasureRequest reads the lists also and keep of the API. The page has radio buttons instead, which are named
// decision.NAME and have one of those two words as their value.
func readErasureRequest(p *params) failures.ErasureRequest {
	request := failures.ErasureRequest{
		Field: p.text("field"), Value: p.text("value"), AcceptMissingField: p.flag("accept_missing_field"),
		Also: p.form["also"], Keep: p.form["keep"],
	}
	for key := range p.form {
		switch name, isDecision := strings.CutPrefix(key, "decision."); {
		case isDecision && p.text(key) == "also":
			request.Also = append(request.Also, name)
		case isDecision && p.text(key) == "keep":
			request.Keep = append(request.Keep, name)
		}
	}
	return request
}

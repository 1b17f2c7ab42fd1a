package console

import (
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/failures"
)

// erasePage previews or confirms the erasure of one customer's data from the store.
type erasePage struct {
	failures.Erasure
	Field string `json:"-"` // the field in which the value identifies the customer; may be empty
	value string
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
	field := rc.params.text("field")
	value := rc.params.text("value")
	switch {
	case rc.r.URL.Query().Has("value"):
		err = httpErrorf(http.StatusBadRequest, "send the value in the body: URLs are logged")
	case rc.params.flag("confirm"):
		page.Erasure, err = rc.Store.EraseByField(rc.ctx, field, value, rc.params.text("hash"), rc.whoAndWhy())
		if errors.Is(err, failures.ErrIncomplete) { // it was carried out, and the result says what it has left
			err = nil
		}
	default:
		page.Field = field
		page.value = value
		page.Erasure, err = rc.Store.PreviewEraseByField(rc.ctx, field, value)
	}
	return page, err
}

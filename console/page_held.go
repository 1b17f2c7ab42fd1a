package console

import (
	"fmt"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// A held message has the same page as a stored one, with the same roles and masks. It has no number, so its address
// has its key and its queue, and serve reads it from the hold for each request.

// heldLink returns the address of a held message's page, or of an action such as "/body".
func heldLink(m failures.HeldMessage, action string) string {
	return "held/" + url.PathEscape(m.Key) + action + "?" + url.Values{"broker": {m.Broker}, "queue": {m.Queue}}.Encode()
}

// heldKey returns the key of the held message that the path names. It is empty if the path names a stored message.
func (rc *requestContext) heldKey() string { return rc.r.PathValue("held") }

func (rc *requestContext) loadHeld(status *failures.Status) (loadedMessage, error) {
	rc.changeToken = "" // turns off the page's updates, each of which would read the hold again
	in := failures.Source{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	held, err := rc.scopedStore.Messages.GetHeld(rc.ctx, in, rc.heldKey())
	if err != nil {
		return loadedMessage{}, err
	}
	return maskMessage(held, status), nil
}

// addHeld is [messagePage.addFromGroup] for a held message, whose group the store may not know.
func (page *messagePage) addHeld(key string, m *loadedMessage) {
	page.Key = key
	page.Title = fingerprint.Title(m.failure)
	if c := m.Stored.Capture; c != nil && c.NotBefore.After(time.Now()) {
		page.HoldEndsAt = c.NotBefore
	}
}

// Link returns the address of the page, or of an action such as "/body".
func (page messagePage) Link(action string) string {
	if page.Key == "" {
		return fmt.Sprint("messages/", page.Number, action)
	}
	return heldLink(failures.HeldMessage{Summary: page.Summary, Key: page.Key}, action)
}

// RawLink is the address of the page with the body as it was sent.
func (page messagePage) RawLink() string {
	if page.Key == "" {
		return page.Link("") + "?raw=true"
	}
	return page.Link("") + "&raw=true"
}

// HeldFilter selects the held message for a replay.
func (page messagePage) HeldFilter() failures.Filter {
	return failures.HeldFilter(failures.Source{Broker: page.Broker, Queue: page.Queue}, page.Key)
}

// heldRow is a held message in a list.
type heldRow struct {
	failures.HeldMessage
	Cells []string // for the list's columns
}

func (r heldRow) Link() string { return heldLink(r.HeldMessage, "") }

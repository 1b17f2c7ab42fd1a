package console

import (
	"net/http"

	"github.com/holdfast-mq/holdfast/failures"
)

type statusPage struct {
	failures.Status
	Troubles []string `json:"troubles,omitempty"`

	// Whole is false if the person has only some queues. The counters are then zero.
	Whole bool `json:"whole"`

	// Newest is a number for upto: that covers every message that the person can find now.
	Newest int64 `json:"newest"`
}

func showStatus(rc *requestContext) (page statusPage, err error) {
	if rc.Mirror != nil {
		return page, httpErrorf(http.StatusConflict, "this console is a temporary copy, and has no failure store: run the commands on the broker")
	}
	if page.Status, err = rc.scoped.Status(rc.ctx); err != nil {
		return page, err
	}
	page.Troubles = page.Status.Troubles()
	page.Whole = rc.scoped.Whole()
	if page.Whole {
		page.Newest = page.Books.Arrived - page.Books.Unread
		return page, nil
	}
	newest, err := rc.scoped.Messages.Search(rc.ctx, "state:all", failures.Paging{Size: 1})
	for _, m := range newest.Items {
		page.Newest = m.Number
	}
	page.Books.Unread = newest.Unread
	return page, err
}

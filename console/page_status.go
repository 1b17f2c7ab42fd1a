package console

import (
	"cmp"
	"net/http"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

type statusPage struct {
	failures.Status
	Troubles []string `json:"troubles,omitempty"`

	// Whole is false if the person has only some queues. The counters are then zero.
	Whole bool `json:"whole"`

	// Newest is a number for upto: that covers every message that the person can find now.
	Newest int64 `json:"newest"`

	// PlaceDetails has an entry for each of Places.
	PlaceDetails []placeDetail `json:"place_details,omitempty"`
}

// placeDetail lets the command connect a queue of its broker with the store.
type placeDetail struct {
	BrokerID string `json:"broker_id"` // hashes of the broker's address
	Own      bool   `json:"own"`       // the person has the queue after which this one is named
}

func showStatus(rc *requestContext) (page statusPage, err error) {
	if rc.isTemporary() {
		return page, httpErrorf(http.StatusConflict, "this console is a temporary copy, and has no failure store: run the commands on the broker")
	}
	rc.scopedStore = rc.scopedStore.Lasting() // or the command would take the copied queues for drained ones
	if page.Status, err = rc.scopedStore.Status(rc.ctx); err != nil {
		return page, err
	}
	page.Troubles = rc.storeWarnings(&page.Status)
	page.Whole = rc.scopedStore.Whole()
	for _, p := range page.Places {
		source := failures.Source{Broker: p.Broker, Queue: cmp.Or(queuename.Source(p.Queue), p.Queue)}
		page.PlaceDetails = append(page.PlaceDetails, placeDetail{p.BrokerID, rc.scopedStore.HasSource(source)})
	}
	if page.Whole {
		page.Newest = page.Books.Arrived - page.Books.Unread
		return page, nil
	}
	newest, err := rc.scopedStore.Messages.Search(rc.ctx, "state:all", failures.Paging{Size: 1})
	for _, m := range newest.Items {
		page.Newest = m.Number
	}
	page.Books.Unread = newest.Unread
	return page, err
}

package console

import (
	"cmp"
	"net/http"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// statusPage describes the failure store to the holdfast command and to other programs. It has no template.
type statusPage struct {
	failures.Status
	Troubles []string `json:"troubles,omitempty"` // why the store may be incomplete

	// Whole is false if the user sees only some queues. The store's counters are then zero.
	Whole bool `json:"whole"`

	// Newest is a message number. As upto:N in a filter, it covers every message that the user can find now.
	Newest int64 `json:"newest"`

	// PlaceDetails has an entry for each of Places, the failure queues from which the store takes messages.
	PlaceDetails []placeDetail `json:"place_details,omitempty"`
}

// placeDetail lets the command recognise that a failure queue on its broker is one that the store drains.
type placeDetail struct {
	BrokerID string `json:"broker_id"` // hashes of the broker's address

	// Own is true if the user has a role in the source queue after which it is named, such as orders for orders.parked.
	Own bool `json:"own"`
}

func showStatus(rc *requestContext) (page statusPage, err error) {
	if rc.isTemporary() {
		return page, httpErrorf(http.StatusConflict, "this console is a temporary copy, and has no failure store: run the commands on the broker")
	}
	// If holdfast serve only watches the queues, its console shows a temporary copy of the dead letters. Describe its
	// real store instead, or the command would think that the messages have left the copied queues.
	rc.scopedStore = rc.scopedStore.Durable()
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
		// Books are the store's counters. Messages are numbered as they arrive. Unread ones are not grouped yet, so no
		// search finds them.
		page.Newest = page.Books.Arrived - page.Books.Unread
		return page, nil
	}
	// This user gets no counters, so search for their newest message.
	newest, err := rc.scopedStore.Messages.Search(rc.ctx, "state:all", failures.Paging{Size: 1})
	for _, m := range newest.Items {
		page.Newest = m.Number
	}
	page.Books.Unread = newest.Unread
	return page, err
}

// Both handlers use Lasting, which is the real store even if the pages show a temporary copy of the dead letters.

// declareRestore records that the store's database was restored from a backup. That stops the plans, and ends all
// sessions and personal tokens, since the backup has those that were revoked later.
func declareRestore(rc *requestContext) (actionResult, error) {
	if rc.isTemporary() {
		return actionResult{}, httpErrorf(http.StatusNotFound, "a temporary copy has no backup to restore")
	}
	err := rc.scopedStore.Durable().DeclareRestore(rc.ctx, rc.whoAndWhy())
	return actionResult{Location: "audit"}, err
}

// dismissRestore ends the warning that the database may have been restored.
func dismissRestore(rc *requestContext) (actionResult, error) {
	err := rc.scopedStore.Durable().DismissRestore(rc.ctx, rc.whoAndWhy())
	return actionResult{Location: "audit"}, err
}

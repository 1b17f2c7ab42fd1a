package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/store"
)

// The outbox is a table of messages that a service writes in its own transactions, and that a relay publishes. This
// page shows the rows that are not published yet. It also shows the messages that consumers have set aside in the same
// database, because they could not apply them.

type outboxPage struct {
	There bool `json:"there"` // the database has an outbox

	// Failed counts some of the Unpublished rows, and Expired some of the Failed ones.
	Unpublished int64           `json:"unpublished"`
	Failed      int64           `json:"failed"`
	Expired     int64           `json:"expired"`
	Groups      []outboxGroup   `json:"groups"`
	Rows        []outboxRow     `json:"rows"`    // the oldest failed rows that have not expired
	Waiting     []waitingRow    `json:"waiting"` // the oldest rows that are neither published nor failed
	Relays      []string        `json:"relays"`  // the names of the relays that run
	Warnings    []string        `json:"warnings,omitempty"`
	SetAside    []setAsideGroup `json:"set_aside"`

	MayOperate bool  `json:"-"`
	Rearmed    int64 `json:"-"` // how many rows the user has just had published again
}

// outboxGroup counts the rows that have the same state, destination and class of failure.
type outboxGroup struct {
	State       store.State `json:"state"`
	Destination string      `json:"destination"`
	Class       store.Class `json:"class,omitempty"`
	Count       int64       `json:"count"`
	Oldest      time.Time   `json:"oldest"`
}

type outboxRow struct {
	ID          string    `json:"id"`
	Type        string    `json:"type"`
	Destination string    `json:"destination"`
	Keys        []string  `json:"keys"`
	Error       string    `json:"error"`
	FailedAt    time.Time `json:"failed_at"`
	MaybeSent   bool      `json:"maybe_sent,omitempty"`
}

type waitingRow struct {
	ID          string    `json:"id"`
	Type        string    `json:"type"`
	Destination string    `json:"destination"`
	Keys        []string  `json:"keys"`
	CreatedAt   time.Time `json:"created_at"`
	Reason      string    `json:"reason"`
}

type setAsideGroup struct {
	Consumer string    `json:"consumer"`
	Reason   string    `json:"reason"`
	Type     string    `json:"type"`
	Count    int64     `json:"count"`
	Oldest   time.Time `json:"oldest"`
}

func showOutbox(rc *requestContext) (page outboxPage, err error) {
	if rc.Outbox == nil {
		return page, nil
	}
	status, err := rc.Outbox.Status(rc.ctx)
	if errors.Is(err, store.ErrSchema) { // the outbox's tables are missing, or of another version
		return page, nil
	}
	if err != nil {
		return page, err
	}
	page = outboxPage{There: true, MayOperate: rc.storeFor(Operator).Whole(), Rearmed: rc.params.number("rearmed")}
	page.addStatus(status, time.Now())
	if err := page.addWaitingRows(rc.ctx, rc.Outbox, status, time.Now()); err != nil {
		return page, err
	}
	err = page.addRows(rc.ctx, rc.Outbox)
	return page, err
}

func (page *outboxPage) addStatus(status store.Status, now time.Time) {
	for _, g := range status.Groups {
		if g.State == store.Published {
			continue
		}
		page.Groups = append(page.Groups, outboxGroup{g.State, g.Destination, g.Class, int64(g.Count), now.Add(-g.Oldest)})
		page.Unpublished += int64(g.Count)
		if g.State == store.Failed {
			page.Failed += int64(g.Count)
		}
		if g.State == store.Failed && g.Class == store.ClassExpired {
			page.Expired += int64(g.Count)
		}
		if g.Holding > 0 { // failed rows that hold back later rows with their ordering key
			page.Warnings = append(page.Warnings, fmt.Sprintf("in %s, the rows behind %s wait until you publish the failed ones again. "+
				"To give up their order instead: holdfast outbox release",
				destinationName(g.Destination), textfmt.Amount(int64(g.Holding), "failed row")))
		}
	}
	for _, relay := range status.Relays {
		if now.Sub(relay.SeenAt) < 2*relay.Lease { // a relay that was silent for longer counts as gone
			page.Relays = append(page.Relays, relay.Name)
		}
	}
	if len(page.Relays) == 0 && page.Unpublished > page.Failed {
		page.Warnings = append(page.Warnings, "no relay runs, so nothing is published: start holdfast relay")
	}
	for _, w := range status.Waiting(now) {
		page.Warnings = append(page.Warnings, fmt.Sprintf("%s is %s, and holds up %s", destinationName(w.Destination), w.State, textfmt.Count(w.Rows, "row")))
	}
	for _, b := range status.Blockers { // open transactions that have touched the outbox
		if b.Age > time.Minute {
			page.Warnings = append(page.Warnings, fmt.Sprintf("a transaction of %s (process %d) has been open for %s, and may hold rows back", b.User, b.PID, advice.FormatDuration(b.Age)))
		}
	}
}

func destinationName(name string) string {
	if name == "" {
		return "the default destination"
	}
	return fmt.Sprintf("destination %q", name)
}

// maxOutboxRows is the length of each list on the page.
const maxOutboxRows = 50

// addWaitingRows adds the oldest rows of each group that has not failed. The groups share the list, so that the backlog
// of one destination does not hide the one stuck row of another.
func (page *outboxPage) addWaitingRows(ctx context.Context, db Outbox, status store.Status, now time.Time) error {
	groups := slices.DeleteFunc(slices.Clone(page.Groups), func(g outboxGroup) bool { return g.State == store.Failed })
	slices.SortStableFunc(groups, func(a, b outboxGroup) int { return a.Oldest.Compare(b.Oldest) })
	groups = groups[:min(len(groups), maxOutboxRows)]
	var rows []store.Row
	for _, g := range groups {
		some, err := db.List(ctx, store.Filter{
			State: g.State, Class: g.Class, Destination: g.Destination, NoDestination: g.Destination == "", Limit: maxOutboxRows / len(groups),
		})
		if err != nil {
			return err
		}
		rows = append(rows, some...)
	}
	slices.SortFunc(rows, func(a, b store.Row) int { return cmp.Compare(a.Seq, b.Seq) })
	// A filter without a class also selects the rows of the groups that have one.
	for _, r := range slices.CompactFunc(rows, func(a, b store.Row) bool { return a.ID == b.ID }) {
		page.Waiting = append(page.Waiting, waitingRow{r.ID, r.Type, r.Destination, r.Keys, r.CreatedAt, page.whyRowWaits(&r, status, now)})
	}
	return nil
}

func (page *outboxPage) whyRowWaits(r *store.Row, status store.Status, now time.Time) string {
	switch {
	case r.State == store.Publishing:
		return "the relay " + r.Relay + " has taken it, and has yet to record the broker's answer"
	case r.NotBefore.After(now):
		return "it is scheduled, and due in " + advice.FormatDuration(r.NotBefore.Sub(now))
	case r.Error != "" && len(page.Relays) == 0:
		return "no relay runs. The last try: " + r.Error
	case r.Error != "":
		return r.Error
	case len(page.Relays) == 0:
		return "no relay runs"
	}
	for _, w := range status.Waiting(now) {
		if w.Destination == r.Destination && !store.Class(w.State).AffectsOnlySome() {
			return destinationName(w.Destination) + " is " + w.State
		}
	}
	if r.OrderingKey != "" {
		return "it waits for a relay, or for an earlier row of the ordering key " + r.OrderingKey
	}
	return "no relay has taken it yet"
}

// addRows adds the oldest failed rows, and the messages that are set aside. It leaves out expired rows. They would only
// fail again, and they stay for good, so they would keep newer rows off the page.
func (page *outboxPage) addRows(ctx context.Context, db Outbox) error {
	var rows []store.Row
	// A filter cannot exclude a class of failure, so each class other than ClassExpired is listed once. ClassNone is
	// skipped too, because in a filter it means all classes.
	isListed := map[store.Class]bool{}
	for _, g := range page.Groups {
		isExcluded := g.Class == store.ClassExpired || g.Class == store.ClassNone
		if g.State != store.Failed || isExcluded || isListed[g.Class] {
			continue
		}
		some, err := db.List(ctx, store.Filter{State: store.Failed, Class: g.Class, Limit: maxOutboxRows})
		if err != nil {
			return err
		}
		rows = append(rows, some...)
		isListed[g.Class] = true
	}
	slices.SortFunc(rows, func(a, b store.Row) int { return cmp.Compare(a.Seq, b.Seq) })
	for i := range min(len(rows), maxOutboxRows) {
		r := &rows[i]
		page.Rows = append(page.Rows, outboxRow{r.ID, r.Type, r.Destination, r.Keys, r.Error, r.ErrorAt, r.MaybeSent()})
	}
	asides, err := db.AsideReasons(ctx)
	for _, g := range asides {
		page.SetAside = append(page.SetAside, setAsideGroup{g.Consumer, g.Reason, g.Type, int64(g.Count), time.Now().Add(-g.Oldest)})
	}
	return err
}

// rearmOutboxRows makes failed rows pending again, so that a relay publishes them.
func rearmOutboxRows(rc *requestContext) (actionResult, error) {
	const maxRows = 100 // because the audit log's entry names each row
	ids := rc.params.form["row"]
	if rc.Outbox == nil || len(ids) == 0 || len(ids) > maxRows {
		return actionResult{}, httpErrorf(http.StatusBadRequest, "tick 1 to %d failed rows; holdfast outbox rearm takes more", maxRows)
	}
	f := store.Filter{IDs: ids, State: store.Failed, Limit: maxRows}
	rows, err := rc.Outbox.List(rc.ctx, f)
	if err == nil && len(rows) == 0 {
		return actionResult{}, httpErrorf(http.StatusConflict, "none of these is a failed row any more")
	}
	if err == nil {
		err = rc.scopedStore.Record(rc.ctx, failures.Event{Action: "outbox rearmed", Count: int64(len(rows)), Detail: strings.Join(ids, " ")}, rc.whoAndWhy())
	}
	if err != nil {
		return actionResult{}, err
	}
	n, err := rc.Outbox.Rearm(rc.ctx, f)
	return actionResult{Location: fmt.Sprint("outbox?rearmed=", n), Count: int64(n)}, err
}

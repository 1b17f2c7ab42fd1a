package console

import (
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file has the downloads of lists as CSV. A list that may be incomplete has gaps: sentences that say what is
// missing. The writer puts them into the file, so that nobody takes a part for the whole.

// streamCSV sends the list that write produces. Once the file has begun, it is too late for an error status. An error
// then breaks the connection, so that the download fails.
func streamCSV(rc *requestContext, name string, write func(*csvlist.Writer) error) rawResponse {
	return func() error {
		rc.setAttachment(name)
		rc.w.Header().Set("Content-Type", "text/csv; charset=utf-8")
		w := csvlist.NewWriter(rc.w)
		err := write(w)
		if err == nil {
			_ = w.Close() // an error means that the client has left
			return nil
		}
		if !w.Begun() {
			return err
		}
		if rc.ctx.Err() == nil {
			rc.Logger.Error("holdfast: a download broke off", "route", rc.r.Pattern, "error", err)
		}
		// A client such as curl keeps what it has got, so the file itself must say that it is incomplete.
		w.AddGap("the download broke off: " + httpErrorOf(err).text)
		_ = w.Close()
		_ = http.NewResponseController(rc.w).Flush()
		panic(http.ErrAbortHandler)
	}
}

// streamCSVWithStoreGaps is [streamCSV] for a list that is about all failed messages. It adds gaps if the store may lack
// some, or if it is a temporary copy that has not read them all.
func streamCSVWithStoreGaps(rc *requestContext, name string, write func(*csvlist.Writer) error) rawResponse {
	addGapIfPartial := func(w *csvlist.Writer) {
		if banner := rc.copyBanner(); banner != nil && banner.Partial() {
			w.AddGap(coverage.PartialCopy)
		}
	}
	return streamCSV(rc, name, func(w *csvlist.Writer) error {
		status, err := rc.scopedStore.Status(rc.ctx)
		if err != nil {
			return err
		}
		if rc.Mirror == nil {
			csvlist.AddStore(w, &status) // adds a gap for what the store lacks
		}
		addGapIfPartial(w)
		defer addGapIfPartial(w) // a refresh of the copy may begin during the download
		return write(w)
	})
}

func messagesCSV(rc *requestContext) (rawResponse, error) {
	chosen, err := columns.Parse(rc.params.form["columns"]...)
	if err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	if _, err := rc.params.filter().States(); err != nil { // refuses an invalid filter before the download begins
		return nil, err
	}
	list := csvlist.Messages{
		Lister: rc.failedLister(nil), Fields: rc.storeFor(Operator).Messages.Fields,
		// The list is read page by page, and an age such as since:2h must mean the same time for each.
		Filter: failures.Filter(filter.FixTimes(string(rc.params.filter()), time.Now())), Columns: chosen,
	}
	return streamCSVWithStoreGaps(rc, "messages.csv", func(w *csvlist.Writer) error { return list.Write(rc.ctx, w) }), nil
}

func groupsCSV(rc *requestContext) (rawResponse, error) {
	// This search is only for its count of the messages that are stored, but not grouped yet.
	probe, err := rc.scopedStore.Messages.List(rc.ctx, "", failures.Paging{Size: 1})
	if err != nil {
		return nil, err
	}
	return streamCSVWithStoreGaps(rc, "groups.csv", func(w *csvlist.Writer) error {
		list, err := rc.failedLister(nil).Groups(rc.ctx, failed.GroupQuery{Filter: rc.params.filter(), Limit: failed.AllGroups})
		if err != nil {
			return err
		}
		for i := range list.Groups {
			rc.addSplitValue(&list.Groups[i].Group)
		}
		csvlist.AddUnread(w, probe.Unread) // adds a gap for the ungrouped messages
		return csvlist.Groups(w, list)
	}), nil
}

func plansCSV(rc *requestContext) (rawResponse, error) {
	return streamCSV(rc, "plans.csv", func(w *csvlist.Writer) error {
		return csvlist.Plans(w, func(p failures.Paging) (failures.Page[failures.Plan], error) {
			return rc.scopedStore.Plans.List(rc.ctx, p)
		})
	}), nil
}

func planItemsCSV(rc *requestContext) (rawResponse, error) {
	id := rc.params.number("plan")
	onlyWithProblems := !rc.params.flag("all")
	return streamCSV(rc, "plan-messages.csv", func(w *csvlist.Writer) error {
		return csvlist.Items(w, func(p failures.Paging) (failures.Page[failures.Item], error) {
			return rc.scopedStore.Plans.Items(rc.ctx, id, onlyWithProblems, p)
		})
	}), nil
}

func auditCSV(rc *requestContext) (rawResponse, error) {
	f := rc.auditFilter()
	return streamCSV(rc, "audit.csv", func(w *csvlist.Writer) error {
		return csvlist.Audit(w, func(p failures.Paging) (failures.Page[failures.Event], error) {
			return rc.scopedStore.Audit(rc.ctx, f, p)
		})
	}), nil
}

func queuesCSV(rc *requestContext) (rawResponse, error) {
	page, err := showQueues(rc)
	if err != nil {
		return nil, err
	}
	return streamCSVWithStoreGaps(rc, "queues.csv", func(w *csvlist.Writer) error {
		w.Header("broker", "queue", "failed", "oldest", "held", "ready", "consumers", "releases", "trouble", "state", "all")
		for _, warning := range page.Warnings {
			w.AddGap(warning)
		}
		for _, q := range page.Queues {
			if q.Undated { // Oldest is then the time of storing, and not that of the failure
				q.Oldest = time.Time{}
			}
			var state queuestate.State
			if q.Status != nil {
				state = q.Status.State
			}
			err := w.Row(q.Broker, q.Name, q.Waiting, q.Oldest, q.Hold.Held, ifKnown(q.Ready), ifKnown(q.Consumers),
				strings.Join(q.Releases, ", "), q.Trouble, string(state), ifKnown(q.Failed))
			if err != nil {
				return err
			}
		}
		return nil
	}), nil
}

// ifKnown returns an empty cell for a negative count, which means unknown.
func ifKnown(count int64) any {
	if count < 0 {
		return ""
	}
	return count
}

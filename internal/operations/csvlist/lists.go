package csvlist

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/triage"
)

const pageSize = 1000

// Pages fetches one page of a list.
type Pages[T any] func(failures.Paging) (failures.Page[T], error)

// writePages writes all pages of a list. header has the names of the columns, separated by spaces. It writes nothing if
// the first page fails, so that a console can still answer with an error.
func writePages[T any](w *Writer, fetch Pages[T], header string, row func(*T) []any) error {
	for paging := (failures.Paging{Size: pageSize}); ; {
		page, err := fetch(paging)
		if err != nil {
			return err
		}
		if !w.Begun() {
			w.Header(strings.Fields(header)...)
		}
		for i := range page.Items {
			if err := w.Row(row(&page.Items[i])...); err != nil {
				return err
			}
		}
		if page.Next == 0 {
			return nil
		}
		paging.From = page.Next
	}
}

// Audit writes the events of the audit log.
func Audit(w *Writer, fetch Pages[failures.Event]) error {
	return writePages(w, fetch, "number at actor action plan group broker queue message count why detail", func(e *failures.Event) []any {
		return []any{e.Number, e.At, e.Actor, e.Action, unlessZero(e.Plan), e.Group, e.Broker, e.Queue, unlessZero(e.Message), unlessZero(e.Count), e.Why, e.Detail}
	})
}

// Plans writes a list of plans, which are the failure store's replays and discards.
func Plans(w *Writer, fetch Pages[failures.Plan]) error {
	return writePages(w, fetch, "plan kind stage messages done failed to_go made_at author started_by approved_by why filter note", func(p *failures.Plan) []any {
		return []any{p.ID, p.Kind, p.Stage, p.Total, p.Fates[failures.Done], p.Failed(), p.ToGo(), p.MadeAt, p.Author, p.Starter, p.Approver, p.Why, p.Filter, p.Note}
	})
}

// Items writes what became of the messages of a plan.
func Items(w *Writer, fetch Pages[failures.Item]) error {
	return writePages(w, fetch, "number id state changed_by_plan mark new_number note", func(item *failures.Item) []any {
		return []any{item.Number, item.ID, item.State, unlessZero(item.ChangedBy), item.Mark, unlessZero(item.Again), item.Note}
	})
}

// Groups writes a list of error groups. Make that list with the limit [failed.AllGroups]. The column "messages" counts the
// stored messages, which programs rely on, and "all" includes the held ones.
func Groups(w *Writer, l failed.GroupList) error {
	w.Header("group", "messages", "title", "queues", "reasons", "first_failed_at", "last_failed_at", "first_release", "last_release", "owner", "note", "link", "resolved_at", "muted_until",
		"held", "all")
	AddUnchecked(w, l.InStore.Unchecked)
	w.addLasting(l.Gaps()...)
	if l.Stored.More {
		w.AddGap("with this filter only the newest messages are counted, so groups may be missing")
	}
	if len(l.Groups) < l.Total {
		w.AddGap(fmt.Sprintf("it has %d of %d groups", len(l.Groups), l.Total))
	}
	for _, g := range l.Groups {
		err := w.Row(g.ID, g.Count-g.Held, g.Label(), namesByCount(g.Queues), namesByCount(g.Reasons), timeUnless(g.Undated, g.FirstAt), timeUnless(g.Undated, g.LastAt),
			g.FirstRelease, g.LastRelease, g.Owner, g.Note, g.Link, g.ResolvedAt, g.MutedUntil, g.Held, g.Count)
		if err != nil {
			return err
		}
	}
	return nil
}

// AddUnchecked records that a filter could not judge some messages.
func AddUnchecked(w *Writer, u triage.Unchecked) {
	if u.Count > 0 {
		w.AddGap(coverage.Unchecked + ": " + u.Cause)
	}
}

// AddUnread records that the store has n messages that it has not yet grouped, so that no search finds them.
func AddUnread(w *Writer, n int64) { w.scope.AddGapIf(n > 0, coverage.Unread) }

func namesByCount(counts map[string]int64) string {
	return strings.Join(textfmt.LargestFirst(counts), ", ")
}

func unlessZero(n int64) any {
	if n == 0 {
		return ""
	}
	return n
}

func timeUnless(unknown bool, at time.Time) time.Time {
	if unknown {
		return time.Time{}
	}
	return at
}

// AddStore records what the failure store lacks. If the store is falling behind, that shows in [Writer.Gaps] at once,
// and makes a command fail. Other gaps may last for good, so only Close adds them, for the file's last row.
func AddStore(w *Writer, status *failures.Status) {
	w.scope.AddGap(coverage.Behind(status)...)
	const wholeStore = true
	w.addLasting(coverage.OfStore(status, wholeStore).NotRead...)
}

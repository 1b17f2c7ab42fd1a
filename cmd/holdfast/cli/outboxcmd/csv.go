package outboxcmd

import (
	"context"
	"math"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/store"
)

// The functions below write lists for --output csv. If a query has failed, its loop does not run, and WriteCSV returns
// the error without printing anything.

// queryLimit returns how many rows to fetch for a CSV of at most limit rows, where 0 means all. It asks for one more,
// so that the writer can tell whether the limit has cut the list.
func queryLimit(limit int) int {
	if limit == 0 || limit >= math.MaxInt32 {
		return math.MaxInt32
	}
	return limit + 1
}

func writeRowsCSV(ctx context.Context, r *cmdutil.Runtime, s app.Store, f store.Filter, limit int) error {
	f.Limit = queryLimit(limit)
	rows, err := s.List(ctx, f)
	return r.WriteCSV(limit, func(w *csvlist.Writer) error {
		w.Header("id", "state", "destination", "keys", "type", "created_at", "class", "error")
		for i := 0; err == nil && i < len(rows); i++ {
			row := &rows[i]
			err = w.Row(row.ID, row.State, row.Destination, strings.Join(row.Keys, " "), row.Type, row.CreatedAt, row.Class, row.Error)
		}
		return err
	})
}

// writeAsidesCSV lists the messages that consumers have set aside in the database, because they could not apply them
// yet.
func writeAsidesCSV(ctx context.Context, r *cmdutil.Runtime, s app.Store, f store.AsideFilter, limit int) error {
	f.Limit = queryLimit(limit)
	rows, err := s.Asides(ctx, f)
	return r.WriteCSV(limit, func(w *csvlist.Writer) error {
		w.Header("id", "consumer", "queue", "reason", "at", "type", "message_id", "note")
		for i := 0; err == nil && i < len(rows); i++ {
			a := maskedAside(r, rows[i], withoutBodyFlag)
			err = w.Row(a.ID, a.Consumer, a.Queue, a.Reason, a.At, a.Type, a.MessageID, a.Note)
		}
		return err
	})
}

func writeReasonsCSV(ctx context.Context, r *cmdutil.Runtime, s app.Store) error {
	groups, err := s.AsideReasons(ctx)
	const noLimit = 0
	return r.WriteCSV(noLimit, func(w *csvlist.Writer) error {
		w.Header("consumer", "reason", "type", "messages", "oldest", "newest")
		for i := 0; err == nil && i < len(groups); i++ {
			g := &groups[i]
			err = w.Row(g.Consumer, g.Reason, g.Type, g.Count, r.Now().Add(-g.Oldest), r.Now().Add(-g.Newest))
		}
		return err
	})
}

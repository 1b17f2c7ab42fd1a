package demo

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// stagedRelease is the release before the demo's own. Its name tells the reader of the chart that the hour is invented.
const stagedRelease = "v1.3 (staged)"

// StageHour gives the console's charts an hour before the demo, in which the shop had no bug. It invents counts, but no
// message. It leaves alone a store that has watched the queue before.
func StageHour(ctx context.Context, db *sqlite.Store, stage Backend) error {
	if err := failures.New(db).Migrate(ctx); err != nil {
		return err
	}
	now := time.Now()
	track := queuestate.Track{AskedAt: now, Minute: queuestate.Point{At: now.Truncate(time.Minute)}}
	var rows [][]any
	for _, p := range stagedMinutes(track.Minute.At) {
		rows = append(rows, []any{p.At.UnixMicro(), p.Done, p.Failed, p.Backlog, p.Release, stage.Queue(), BrokerName})
		track.RecentWaits = append(track.RecentWaits, 1+p.Backlog/2)
	}
	record, err := json.Marshal(track)
	if err != nil {
		return err
	}
	return db.FailureTables().Write(ctx, "staging the demo's first hour", "", func(t sqldb.Tx) error {
		var known int64
		t.Each(`SELECT (SELECT count(*) FROM {source_states}) + (SELECT count(*) FROM {source_minutes})`, nil, []any{&known}, func() {})
		if known == 0 {
			t.Insert("source_minutes", []string{"at", "done", "failed", "backlog", "release", "queue", "broker"}, rows)
			t.Insert("source_states", []string{"queue", "broker", "record"}, [][]any{{stage.Queue(), BrokerName, string(record)}})
		}
		return nil
	})
}

// stagedMinutes rise to about the demo's own number of orders. A locked stock fails an attempt now and then.
func stagedMinutes(end time.Time) []queuestate.Point {
	minutes := make([]queuestate.Point, 59)
	for i := range minutes {
		n := int64(i)
		jitter := n * n * 7 % 41
		minutes[i] = queuestate.Point{At: end.Add(time.Duration(i-len(minutes)) * time.Minute), Done: 190 + n + jitter, Backlog: 2 + jitter/3}
		if jitter%5 == 0 {
			minutes[i].Failed = 2 + jitter/8
		}
	}
	minutes[40].Release = stagedRelease // late, so that it stays on the chart for long
	return minutes
}

package demo

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// stagedRelease is the service's release before the demo's own. Its name tells the reader of the chart that the hour is
// invented.
const stagedRelease = "v1.3 (staged)"

// StageHour invents the queue's history for the hour before the demo, in which the shop had no bug. The demo itself
// takes seconds, so the console's charts would otherwise have one bar. It writes only counts, and no messages. It does
// nothing if the store already has a state or a history of a queue.
func StageHour(ctx context.Context, db *sqlite.Store, backend Backend) error {
	if err := failures.New(db).Migrate(ctx); err != nil {
		return err
	}
	now := time.Now()
	// The track is what the store remembers of a queue between two polls.
	track := queuestate.Track{AskedAt: now, Minute: queuestate.Point{At: now.Truncate(time.Minute)}}
	var rows [][]any
	for _, p := range stagedMinutes(track.Minute.At) {
		rows = append(rows, []any{p.At.UnixMicro(), p.Done, p.Failed, p.Backlog, p.Release, backend.Queue(), BrokerName})
		track.RecentWaits = append(track.RecentWaits, 1+p.Backlog/2) // in seconds
	}
	record, err := json.Marshal(track)
	if err != nil {
		return err
	}
	return db.FailureTables().Write(ctx, "staging the demo's first hour", "", func(tx sqldb.Tx) error {
		// Each scans the one row into existingRows. tx keeps its own errors, and Write returns them.
		var existingRows int64
		tx.Each(`SELECT (SELECT count(*) FROM {source_states}) + (SELECT count(*) FROM {source_minutes})`, nil, []any{&existingRows}, func() {})
		if existingRows == 0 {
			tx.Insert("source_minutes", []string{"at", "done", "failed", "backlog", "release", "queue", "broker"}, rows)
			tx.Insert("source_states", []string{"queue", "broker", "record"}, [][]any{{backend.Queue(), BrokerName, string(record)}})
		}
		return nil
	})
}

// stagedMinutes returns the 59 minutes before end. Their counts rise to about the demo's own number of orders, and an
// attempt fails now and then. The constants have no meaning beyond the look of the chart.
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

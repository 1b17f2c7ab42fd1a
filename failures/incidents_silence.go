package failures

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// countSilent notes in an ended incident how many of its replayed messages have no reported outcome.
// It leaves out those that were without news before it began.
func countSilent(t *tx, e *incident.Entry) {
	ids := queryColumn[string](t, `SELECT DISTINCT g.root FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id
		WHERE t.state = 'no_news' AND t.n > 0`)
	records := groupsByID(t, append(ids, e.Group))
	for _, id := range ids {
		if id != e.Group && !records[e.Group].continuesIn(records[id]) {
			continue
		}
		for plan, n := range silentByPlan(t, id, e.Team, e.Since) {
			if p, err := findPlan(t, plan); err == nil && p.Quiet {
				e.Quiet += n
			} else {
				e.Unreported += n
			}
		}
	}
}

func silentByPlan(t *tx, group, team string, since time.Time) map[int64]int64 {
	counts := map[int64]int64{}
	var plan, n int64
	for _, b := range binsOfGroups(t, group) {
		if t.teamOf(b.source()) == team {
			t.Each(`SELECT plan_id, count(*) FROM {states} WHERE bin = $1 AND state = 'no_news' AND changed_at >= $2 GROUP BY plan_id`,
				sqlArgs{b.id, microsOf(since)}, sqlArgs{&plan, &n}, func() { counts[plan] += n })
		}
	}
	return counts
}

package failures

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// untakenWarnings says which failed messages of the scope stay on their brokers, as the servers last saw it.
func untakenWarnings(t *tx) (all []string) {
	const named = 3
	var total int64
	var places []string
	unlisted := false
	for _, memo := range queryMemos(t, storememo.Untaken, `ORDER BY name`) {
		var scan storememo.Scan
		damage := json.Unmarshal([]byte(memo.Value), &scan)
		unlisted = unlisted || scan.Incomplete || damage != nil
		for _, q := range scan.Queues {
			if t.scope.has(Source{memo.Key, cmp.Or(q.Source, q.Queue)}) {
				total += q.Messages
				places = append(places, q.Queue+" on "+memo.Key)
			}
		}
	}
	slices.Sort(places)
	if len(places) > named {
		places = append(places[:named], textfmt.Count(len(places)-named, "other queue"))
	}
	if total > 0 {
		all = append(all, fmt.Sprintf("this leaves out %s in queues that the store does not take: %s",
			textfmt.Amount(total, "failed message"), strings.Join(places, ", ")))
	}
	if unlisted {
		all = append(all, "serve could not list all queues, so the failures of a new service may be missing")
	}
	return all
}

package movecmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxTargets is the most destinations that a preview lists with their routing keys.
const maxTargets = 20

// targetCounts counts the copies of a replay by destination, for the preview. A destination without an exchange is a
// queue, whose name is in Key. The user must see them, because they may come from headers that a producer has chosen.
type targetCounts map[broker.Target]int

// add counts a copy that goes to the exchange and key with which m was first published.
func (t targetCounts) add(m *broker.Stored) {
	from := triage.Origin(m)
	t[broker.Target{Exchange: from.Exchange, Key: from.Key}]++
}

// lines lists the targets, the most frequent first. If there are too many, it leaves out the keys of
// exchanges. It lists every exchange and queue, so that nobody can hide one among the rest.
func (t targetCounts) lines() []string {
	listed := t
	keysPerLine := map[broker.Target]int{} // how many keys each line represents; empty unless they are left out
	if len(t) > maxTargets {
		listed = targetCounts{}
		for to, n := range t {
			if to.Exchange != "" {
				to.Key = ""
			}
			listed[to] += n
			keysPerLine[to]++
		}
	}
	order := slices.SortedFunc(maps.Keys(listed), func(a, b broker.Target) int {
		return cmp.Or(listed[b]-listed[a], cmp.Compare(a.Exchange, b.Exchange), cmp.Compare(a.Key, b.Key))
	})
	lines := make([]string, 0, len(order))
	for _, to := range order {
		what := fmt.Sprintf("exchange %q key %q", to.Exchange, to.Key)
		switch {
		case to.Exchange == "":
			what = fmt.Sprintf("queue %q", to.Key)
		case len(keysPerLine) > 0:
			what = fmt.Sprintf("exchange %q, %s", to.Exchange, textfmt.Count(keysPerLine[to], "key"))
		}
		lines = append(lines, fmt.Sprintf("%6d to %s", listed[to], what))
	}
	return lines
}

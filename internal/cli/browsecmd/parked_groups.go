package browsecmd

import (
	"maps"

	"github.com/holdfast-mq/holdfast/triage"
)

// sortedGroups returns the groups, and gives each joined one what was noted about its members.
func (l *parkedListing) sortedGroups() []*triage.Group {
	groups := l.groups.Sorted()
	for _, g := range groups {
		if len(g.Joined) == 0 {
			continue
		}
		l.reasons[g.ID] = map[string]int{}
		l.groupQueues[g.ID] = map[string]bool{}
		l.examples[g.ID] = l.examples[g.Joined[0]]
		for _, id := range g.Joined {
			maps.Copy(l.groupQueues[g.ID], l.groupQueues[id])
			l.unprovenOrigin[g.ID] = l.unprovenOrigin[g.ID] || l.unprovenOrigin[id]
			for reason, n := range l.reasons[id] {
				l.reasons[g.ID][reason] += n
			}
		}
	}
	return groups
}

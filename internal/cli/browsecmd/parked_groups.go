package browsecmd

import (
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/triage"
)

// sortedGroups returns the groups, and gives each joined one what was noted about its members.
func (l *parkedListing) sortedGroups() []*triage.Group {
	groups := l.groups.Sorted()
	for i, g := range groups {
		g = new(*g) // the next call joins by the titles again
		groups[i] = g
		l.hiddenWords.mask(g)
		if len(g.Joined) == 0 {
			continue
		}
		l.reasons[g.ID] = map[string]int{}
		l.groupQueues[g.ID] = map[string]bool{}
		l.examples[g.ID] = l.examples[g.Joined[0]]
		l.errorLines[g.ID] = l.errorLines[g.Joined[0]]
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

func (l *parkedListing) errorLine(m *broker.Stored) string {
	return fingerprint.Example(l.Hiding().Text(m, fingerprint.Line(triage.Failure(m))))
}

// exampleError is empty unless the title of g says too little.
func (l *parkedListing) exampleError(g *triage.Group) string {
	if !fingerprint.NeedsExample(g.Headline) {
		return ""
	}
	return l.errorLines[g.ID]
}

// groupWords has the hidden words that the errors of each group quote.
type groupWords map[string]redact.Words

func (all *groupWords) add(group string, words redact.Words) {
	if *all == nil {
		*all = groupWords{}
	}
	if len((*all)[group]) == 0 { // a title has only what all its errors share, so one of them is enough
		(*all)[group] = words
	}
}

func (all *groupWords) mask(g *triage.Group) {
	for _, id := range append([]string{g.ID}, g.Joined...) {
		g.Title = (*all)[id].Mask(g.Title)
		g.Headline = (*all)[id].Mask(g.Headline)
	}
}

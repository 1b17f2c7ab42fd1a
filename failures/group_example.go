package failures

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// A group's title may say little. This section then reads one of its messages, to add an example of the error, or a
// hint on how the service can record a better one.

// addExamples sets Example for each group whose headline is mostly #. Examples are not stored, so that none outlives
// its message or misses a new rule for hiding.
func addExamples(t *tx, groups []Group) {
	for i := range groups {
		g := &groups[i]
		if !fingerprint.NeedsExample(g.Headline) {
			continue
		}
		for _, m := range g.sampleMessage(t) {
			shown := masked.Of(loadPolicy(t).Hide.rules(), m.Stored)
			g.Example = fingerprint.Example(shown.Line(triage.Failure(m.Stored)))
		}
	}
}

// maxHintedGroups bounds the messages that a list reads for hints, because a CSV file lists all groups.
const maxHintedGroups = 20

// addErrorlessHints says, for the first groups of a list that have no error, how their service can record one.
func addErrorlessHints(t *tx, groups []Group) {
	for i := range min(len(groups), maxHintedGroups) {
		if fingerprint.IsErrorless(groups[i].Title) {
			groups[i].addSettingHint(t)
		}
	}
}

// addSettingHint sets Hint to the setting with which the service's library would record more of its errors. A group
// needs no hint if Holdfast's own consumers have parked all its messages, or if its title already says where the error
// happened.
func (g *Group) addSettingHint(t *tx) {
	allParkedByHoldfast := g.Reasons["dead_lettered"]+g.Reasons["other"] == 0
	if allParkedByHoldfast || fingerprint.Place(g.Title) != "" {
		return
	}
	for _, m := range g.sampleMessage(t) {
		letter := dlqformat.DeadLetter{Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body}
		g.Hint = cmp.Or(g.Hint, dlqformat.SettingHint(letter, m.DeadLettered))
	}
}

// sampleMessage returns at most one recent, small message of the group, from a queue that the caller may see. It takes
// the newest message from each of a few buckets (see [stateBucket]), and returns the newest of those that is small.
func (g *Group) sampleMessage(t *tx) []storedMessage {
	const maxBuckets = Samples
	newest := queryColumn[int64](t, `SELECT COALESCE((SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state ORDER BY -seq LIMIT 1), 0)
		FROM {tallies} t WHERE t.bin = ANY($1) AND t.state = ANY($2) AND t.n > 0 ORDER BY t.bin DESC LIMIT $3`, g.visibleBins, stateNames(States()), maxBuckets)
	return loadMessages(t, queryColumn[int64](t, `SELECT seq FROM {messages} WHERE seq = ANY($1) AND weight <= $2 ORDER BY seq DESC LIMIT 1`, newest, maxListedBody))
}

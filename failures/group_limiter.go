package failures

import (
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// maxFloodGroups bounds a queue's new groups in an hour, however different their titles are.
	maxFloodGroups = 1000

	// A word is common once commonWordThreshold titles have it. maxSimilarTitles is larger, so that the words of a
	// second flood become common before it takes the room of unrelated errors.
	commonWordThreshold = 20
	maxSimilarTitles    = 2 * commonWordThreshold
)

// groupLimiter holds the recent titles of a queue that has used up maxNewGroups. It tells a new error from another
// variant of those that flood the queue. It never changes the id of a group.
type groupLimiter struct {
	titles      [][]string
	wordCounts  map[string]int // how many titles have a word
	shapeCounts map[string]int // how many have a shape; nil if that must be counted again
}

// recentBins selects the bins of the queue $1 on the broker $3 that were made after $2.
const recentBins = `FROM {bins} WHERE queue = $1 AND made_at > $2 AND place IN (SELECT id FROM {places} WHERE broker = $3)`

func loadGroupLimiter(t *tx, queue Source, unsaved []string) *groupLimiter {
	f := &groupLimiter{wordCounts: map[string]int{}}
	for _, g := range queryRecords[struct{ Title string }](t, `SELECT record FROM {groups}
		WHERE id IN (SELECT group_id `+recentBins+`) LIMIT $4`, queue.Queue, microsOf(t.Now.Add(-time.Hour)), queue.Broker, maxFloodGroups) {
		f.add(titleWords(g.Title))
	}
	for _, title := range unsaved {
		f.add(titleWords(title))
	}
	return f
}

func titleWords(title string) []string {
	return strings.FieldsFunc(title, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_' })
}

func (l *groupLimiter) add(words []string) {
	l.titles = append(l.titles, words)
	l.shapeCounts = nil
	for _, word := range slices.Compact(slices.Sorted(slices.Values(words))) {
		l.wordCounts[word]++
	}
}

// shape is a title with only its common words, such as "no stock for *".
func (l *groupLimiter) shape(words []string) string {
	shape := slices.Clone(words)
	for i, word := range shape {
		if l.wordCounts[word] < commonWordThreshold {
			shape[i] = "*"
		}
	}
	return strings.Join(shape, " ")
}

// admit reports whether a title gets its own group: it needs a new word, and a shape that few others have.
func (l *groupLimiter) admit(title string) bool {
	words := titleWords(title)
	if len(l.titles) >= maxFloodGroups || !slices.ContainsFunc(words, func(word string) bool { return l.wordCounts[word] == 0 }) {
		return false
	}
	if l.shapeCounts == nil {
		l.shapeCounts = map[string]int{}
		for _, other := range l.titles {
			l.shapeCounts[l.shape(other)]++
		}
	}
	if l.shapeCounts[l.shape(words)] >= maxSimilarTitles {
		return false
	}
	l.add(words)
	return true
}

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

	// A word is common once commonWordThreshold titles have it.
	commonWordThreshold = 20

	// maxSimilarTitles is how many titles may have the same [groupLimiter.shape]. The words of a second flood are not
	// common at first, so its titles share a shape such as "* * *" with unrelated errors. The limit is above
	// commonWordThreshold, so that the flood gets a shape of its own before it has used up the shared one.
	maxSimilarTitles = 2 * commonWordThreshold
)

// groupLimiter decides which new errors still get a group, in a queue that has used up [maxNewGroups]. Such a flood is
// mostly one error with a value that grouping does not recognise. The limiter keeps the queue's recent titles, to tell
// a really new error from one more variant of the flood. It never changes the id of a group.
type groupLimiter struct {
	titles      [][]string     // each as its words
	wordCounts  map[string]int // how many titles have a word
	shapeCounts map[string]int // how many have a shape; nil if that must be counted again
}

// sqlFromRecentBins selects each [bin] of the source queue $1 on the broker $3 that was made after $2. A group gets a
// bin when it first occurs in a queue.
const sqlFromRecentBins = `FROM {bins} WHERE queue = $1 AND made_at > $2 AND place IN (SELECT id FROM {places} WHERE broker = $3)`

// loadGroupLimiter returns a limiter with the queue's titles of the last hour, and those of this transaction that are
// still unsaved.
func loadGroupLimiter(t *tx, queue Source, unsaved []string) *groupLimiter {
	l := &groupLimiter{wordCounts: map[string]int{}}
	for _, g := range queryRecords[struct{ Title string }](t, `SELECT record FROM {groups}
		WHERE id IN (SELECT group_id `+sqlFromRecentBins+`) LIMIT $4`, queue.Queue, microsOf(t.Now.Add(-time.Hour)), queue.Broker, maxFloodGroups) {
		l.add(titleWords(g.Title))
	}
	for _, title := range unsaved {
		l.add(titleWords(title))
	}
	return l
}

func titleWords(title string) []string {
	return strings.FieldsFunc(title, func(r rune) bool {
		isInWord := unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_'
		return !isInWord
	})
}

func (l *groupLimiter) add(words []string) {
	l.titles = append(l.titles, words)
	l.shapeCounts = nil
	for _, word := range slices.Compact(slices.Sorted(slices.Values(words))) {
		l.wordCounts[word]++
	}
}

// shape returns a title with * for each word that is not common, such as "no stock for *".
func (l *groupLimiter) shape(words []string) string {
	shape := slices.Clone(words)
	for i, word := range shape {
		if l.wordCounts[word] < commonWordThreshold {
			shape[i] = "*"
		}
	}
	return strings.Join(shape, " ")
}

// admit reports whether a title gets its own group, and if so adds it. It needs a word that no other title has, and a
// shape that few others have.
func (l *groupLimiter) admit(title string) bool {
	words := titleWords(title)
	isNewWord := func(word string) bool { return l.wordCounts[word] == 0 }
	if len(l.titles) >= maxFloodGroups || !slices.ContainsFunc(words, isNewWord) {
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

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

	// A word is common once commonAt titles have it. maxAlike is larger, so that the words of a
	// second flood become common before it takes the room of unrelated errors.
	commonAt = 20
	maxAlike = 2 * commonAt
)

// flood holds the recent titles of a queue that has used up maxNewGroups. It tells a new cause
// from another variant of those that flood the queue. It never changes the id of a group.
type flood struct {
	titles [][]string
	uses   map[string]int // how many titles have a word
	shapes map[string]int // how many have a shape; nil if that must be counted again
}

func loadFlood(t *tx, queue string, unsaved []string) *flood {
	f := &flood{uses: map[string]int{}}
	for _, g := range records[struct{ Title string }](t, `SELECT record FROM {groups}
		WHERE id IN (SELECT group_id FROM {bins} WHERE queue = $1 AND made_at > $2) LIMIT $3`, queue, microsOf(t.now.Add(-time.Hour)), maxFloodGroups) {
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

func (f *flood) add(words []string) {
	f.titles, f.shapes = append(f.titles, words), nil
	for _, word := range slices.Compact(slices.Sorted(slices.Values(words))) {
		f.uses[word]++
	}
}

// shape is a title with only its common words, such as "no stock for *".
func (f *flood) shape(words []string) string {
	shape := slices.Clone(words)
	for i, word := range shape {
		if f.uses[word] < commonAt {
			shape[i] = "*"
		}
	}
	return strings.Join(shape, " ")
}

// admit reports whether a title gets its own group: it needs a new word, and a shape that few others have.
func (f *flood) admit(title string) bool {
	words := titleWords(title)
	if len(f.titles) >= maxFloodGroups || !slices.ContainsFunc(words, func(word string) bool { return f.uses[word] == 0 }) {
		return false
	}
	if f.shapes == nil {
		f.shapes = map[string]int{}
		for _, other := range f.titles {
			f.shapes[f.shape(other)]++
		}
	}
	if f.shapes[f.shape(words)] >= maxAlike {
		return false
	}
	f.add(words)
	return true
}

package fingerprint

import (
	"maps"
	"slices"
	"strings"
)

// An error may list several problems, as in "Invalid: zip: too long, city: is empty". Their order and their number
// differ between messages of one cause. So this file rewrites such lists as sorted sets, in which items that differ
// only in values count once.

// Lists are not searched in longer lines, or in brackets that are nested deeper.
const (
	maxListBytes = 64 << 10
	maxListDepth = 6
)

// sortedSet sorts parts by their [masked] text, which has # for each value. Of those that differ only in values, it
// keeps the first.
func sortedSet(parts []string) (set []string) {
	byKey := map[string]string{}
	for _, part := range slices.Backward(parts) { // backwards, so that the first overwrites the later ones
		byKey[masked(part)] = strings.TrimSpace(part)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		set = append(set, byKey[key])
	}
	return set
}

// withBullets completes a line that ends with the first item of a bulleted list, such as "Error: failed: - B: long". It
// adds the other items from the lines of text, as a sorted set.
func withBullets(line, text string) string {
	if !containsAny(line, ": - ", ": -- ", ": * ") {
		return line
	}
	var items []string
	for l := range strings.Lines(text) {
		l = strings.TrimSpace(l)
		if hasAnyPrefix(l, "- ", "-- ", "* ") {
			items = append(items, l)
		} else if len(items) > 0 {
			break
		}
	}
	if len(items) == 0 || !strings.HasSuffix(line, items[0]) {
		return line
	}
	return strings.TrimSuffix(line, items[0]) + strings.Join(sortedSet(items), " ")
}

// withSentencesOnce leaves out the sentences that repeat an earlier one with other values. "Line 1 is bad. Line 2 is
// bad." becomes "Line 1 is bad."
func withSentencesOnce(line string) string {
	if !strings.Contains(line, ". ") || len(line) > maxListBytes {
		return line
	}
	body, endsWithDot := strings.CutSuffix(line, ".")
	sentences := strings.Split(body, ". ")
	if len(sentences) < 2 {
		return line
	}
	heading, first := cutHeading(sentences[0], sentences[1])
	sentences[0] = first
	seen := map[string]bool{}
	var kept []string
	for _, sentence := range sentences {
		key := masked(sentence)
		if !seen[key] || !strings.Contains(sentence, " ") { // a single word is no sentence, so it always stays
			seen[key] = true
			kept = append(kept, sentence)
		}
	}
	if endsWithDot {
		return heading + strings.Join(kept, ". ") + "."
	}
	return heading + strings.Join(kept, ". ")
}

// withSets rewrites each list in a line as a set, so that neither the order nor the number of its items counts.
func withSets(line string) string {
	if !strings.ContainsAny(line, ",;") || len(line) > maxListBytes {
		return line
	}
	r := listReader{in: line}
	return r.read(noBracket, 0)
}

// noBracket takes the place of the closing bracket for the text outside of all brackets.
const noBracket = 0

// listReader reads a line for [withSets], with one call of read for each level of brackets.
type listReader struct {
	in  string
	pos int
}

// read returns the text up to the closing bracket, or to the end at depth 0, with its lists as sets. If the text has
// semicolons, those separate the items, and otherwise commas do.
func (r *listReader) read(closing byte, depth int) string {
	var out strings.Builder
	var commas, semicolons []int // indexes in out
	for r.pos < len(r.in) && (depth == 0 || r.in[r.pos] != closing) {
		c := r.in[r.pos]
		n := 1 + r.restOfQuoteLength() // one byte, or a whole quoted text, whose commas separate nothing
		out.WriteString(r.in[r.pos : r.pos+n])
		r.pos += n
		switch bracket := strings.IndexByte("[{(", c); {
		case c == ',':
			commas = append(commas, out.Len()-1)
		case c == ';':
			semicolons = append(semicolons, out.Len()-1)
		case bracket >= 0 && depth < maxListDepth:
			inner := r.read("]})"[bracket], depth+1)
			out.WriteString(inner)
			end := min(r.pos+1, len(r.in)) // the closing bracket, unless the line was cut before it
			out.WriteString(r.in[r.pos:end])
			r.pos = end
		}
	}
	if len(semicolons) > 0 {
		return asSet(out.String(), semicolons, closing)
	}
	return asSet(out.String(), commas, closing)
}

// restOfQuoteLength returns how many bytes follow an opening quote at the current position, up to and with the closing
// one. Elsewhere it returns 0.
func (r *listReader) restOfQuoteLength() int {
	s := scanner{in: r.in, pos: r.pos}
	if c := r.in[r.pos]; s.opensQuote(c) {
		return s.closingQuoteIndex(cut(r.in[r.pos+1:], maxSearchedBytes), c) + 1
	}
	return 0
}

// asSet splits text at the given indexes, and returns it as a sorted set if the parts are similar items. Otherwise it
// returns text as it is. closing is the bracket that ends text.
func asSet(text string, separatorIndexes []int, closing byte) string {
	if len(separatorIndexes) == 0 {
		return text
	}
	var items []string
	start := 0
	for _, end := range append(separatorIndexes, len(text)) {
		items = append(items, text[start:end])
		start = end + 1
	}
	var heading string
	if closing == noBracket {
		heading, items[0] = cutHeading(items[0], items[1])
	}
	if !formList(items, closing) {
		return text
	}
	set := sortedSet(items)
	if len(set) == 1 && masked(set[0]) == "#" { // bare values, which the scanner masks with one # anyway
		return text
	}
	first := separatorIndexes[0]
	separator := text[first : first+1+margin(items[1])] // with the spaces after it
	return heading + strings.Join(set, separator)
}

// cutHeading separates the words that introduce a list from its first item. It assumes that the first item has as many
// colons as the second. So with the second "city: is empty", the heading of "Invalid: zip: too long" is "Invalid: ".
func cutHeading(first, second string) (heading, item string) {
	parts := strings.SplitAfter(first, ": ")
	n := max(len(parts)-1-strings.Count(second, ": "), 0)
	return strings.Join(parts[:n], ""), strings.Join(parts[n:], "")
}

// formList reports whether items form a list, as opposed to a sentence with commas, the arguments of a call, or the
// fields of a record. closing is the bracket after them.
func formList(items []string, closing byte) bool {
	all := func(is func(string) bool) bool {
		return !slices.ContainsFunc(items, func(item string) bool { return !is(strings.TrimSpace(item)) })
	}
	switch {
	case closing == ']' && all(isUnlabelled):
		return true
	case closing == '}':
		return all(isFieldWithProblems)
	case !all(func(item string) bool { return strings.Contains(item, " ") }): // single words, as in a call's arguments
		return false
	}
	if all(isValidatorMessage) || all(isLabelledPhrase) {
		return true
	}
	someRepeat := len(sortedSet(items)) < len(items)
	return someRepeat
}

// isUnlabelled reports whether an item in square brackets is an element, and not a field as in Order[id=1, to=Bo].
func isUnlabelled(item string) bool {
	return item != "" && !strings.ContainsAny(before(item, "{"), "=:")
}

// isFieldWithProblems reports whether a member of an object may be from a validator's report, as 'sku': ['Not valid.'] is.
func isFieldWithProblems(item string) bool {
	return strings.HasSuffix(item, "]") || strings.HasSuffix(item, "}") || isValidatorMessage(item)
}

// isLabelledPhrase recognises "city: too long".
func isLabelledPhrase(item string) bool {
	label, phrase, _ := strings.Cut(item, ": ")
	return !strings.Contains(label, " ") && strings.Contains(masked(phrase), " ")
}

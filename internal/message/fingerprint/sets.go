package fingerprint

import (
	"maps"
	"slices"
	"strings"
)

const (
	maxListBytes = 64 << 10
	maxListDepth = 6
)

// sortedSet keeps the first of the parts that differ only in values, and sorts the rest.
func sortedSet(parts []string) (set []string) {
	byKey := map[string]string{}
	for _, part := range slices.Backward(parts) {
		byKey[masked(part)] = strings.TrimSpace(part)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		set = append(set, byKey[key])
	}
	return set
}

// withBullets completes a line that ends with the first item of a bulleted list.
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

// withSentencesOnce leaves out the sentences that repeat an earlier one with other values.
func withSentencesOnce(line string) string {
	if !strings.Contains(line, ". ") || len(line) > maxListBytes {
		return line
	}
	body, closed := strings.CutSuffix(line, ".")
	sentences := strings.Split(body, ". ")
	if len(sentences) < 2 {
		return line
	}
	heading, first := cutHeading(sentences[0], sentences[1])
	sentences[0] = first
	seen := map[string]bool{}
	var kept []string
	for _, sentence := range sentences {
		if key := masked(sentence); !seen[key] || !strings.Contains(sentence, " ") {
			seen[key] = true
			kept = append(kept, sentence)
		}
	}
	if closed {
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

type listReader struct {
	in  string
	pos int
}

// read rewrites the text up to a closing bracket, or to the end at depth 0.
func (r *listReader) read(closing byte, depth int) string {
	var out strings.Builder
	var commas, semicolons []int
	for r.pos < len(r.in) && (depth == 0 || r.in[r.pos] != closing) {
		c := r.in[r.pos]
		n := 1 + r.quotedLength()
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

// quotedLength is how many bytes follow an opening quote up to its end. Elsewhere it is 0.
func (r *listReader) quotedLength() int {
	s := scanner{in: r.in, pos: r.pos}
	if c := r.in[r.pos]; s.opensQuote(c) {
		return s.closingQuoteIndex(cut(r.in[r.pos+1:], maxJoined), c) + 1
	}
	return 0
}

// asSet returns text unchanged unless its separators make it a list of like items.
func asSet(text string, separators []int, closing byte) string {
	if len(separators) == 0 {
		return text
	}
	var items []string
	start := 0
	for _, end := range append(separators, len(text)) {
		items = append(items, text[start:end])
		start = end + 1
	}
	var heading string
	if closing == noBracket {
		heading, items[0] = cutHeading(items[0], items[1])
	}
	if !areAlike(items, closing) {
		return text
	}
	set := sortedSet(items)
	if len(set) == 1 && masked(set[0]) == "#" { // the scanner makes one value of them all
		return text
	}
	first := separators[0]
	separator := text[first : first+1+margin(items[1])] // with the spaces after it
	return heading + strings.Join(set, separator)
}

// cutHeading separates what introduces a list from its first item, which has as many labels as the second.
func cutHeading(first, second string) (heading, item string) {
	parts := strings.SplitAfter(first, ": ")
	n := max(len(parts)-1-strings.Count(second, ": "), 0)
	return strings.Join(parts[:n], ""), strings.Join(parts[n:], "")
}

// areAlike tells a list from a sentence with commas, a call and a record.
func areAlike(items []string, closing byte) bool {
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
	if all(isComplaint) || all(isLabelledPhrase) {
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
	return strings.HasSuffix(item, "]") || strings.HasSuffix(item, "}") || isComplaint(item)
}

// isLabelledPhrase recognises "city: too long".
func isLabelledPhrase(item string) bool {
	label, phrase, _ := strings.Cut(item, ": ")
	return !strings.Contains(label, " ") && strings.Contains(masked(phrase), " ")
}

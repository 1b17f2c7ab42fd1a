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

func masked(text string) string {
	s := scanner{in: text}
	return s.scan()
}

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
	return r.read(0, 0)
}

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
			out.WriteString(r.read("]})"[bracket], depth+1))
			end := min(r.pos+1, len(r.in))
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
	if closing == 0 {
		heading, items[0] = cutHeading(items[0], items[1])
	}
	if !areAlike(items, closing) {
		return text
	}
	set := sortedSet(items)
	if len(set) == 1 && masked(set[0]) == "#" { // the scanner makes one value of them all
		return text
	}
	separator := text[separators[0] : separators[0]+1+margin(items[1])]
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
	case closing == ']' && all(func(item string) bool {
		return item != "" && !strings.Contains(before(item, "{"), "=") && !strings.Contains(before(item, "{"), ":")
	}):
		return true
	case closing == '}':
		return all(func(item string) bool {
			return strings.HasSuffix(item, "]") || strings.HasSuffix(item, "}") || isComplaint(item)
		})
	case !all(func(item string) bool { return strings.Contains(item, " ") }):
		return false
	}
	return all(isComplaint) || all(isLabelledPhrase) || len(sortedSet(items)) < len(items)
}

// isLabelledPhrase recognises "city: too long".
func isLabelledPhrase(item string) bool {
	label, phrase, _ := strings.Cut(item, ": ")
	return !strings.Contains(label, " ") && strings.Contains(masked(phrase), " ")
}

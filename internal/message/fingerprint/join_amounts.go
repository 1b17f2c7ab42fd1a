package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

var pluralVerbs = map[string]string{"is": "are", "was": "were", "has": "have", "does": "do"}

// pluralPatterns yields the pattern that "# line has" and "# lines have" share, for each word near a #. One title alone
// does not show that a word is counted.
func pluralPatterns(title string, words []word, yield func(Pattern, ...span)) {
	for i, w := range words {
		followsNumber := i > 0 && words[i-1].text == "#"
		if followsNumber && (w.text == "was" || w.text == "were") {
			form := standIn(title, "#"+strings.TrimPrefix(w.text, "was")) // "#" or "#were"
			yield(Pattern(title[:w.from]+"were"+title[w.to:]), span{form})
		}
		near := words[max(i-2, 0):min(i+2, len(words))]
		if !mayBeCounted(w.text) || !slices.ContainsFunc(near, func(w word) bool { return w.text == "#" }) {
			continue
		}
		if i > 0 && beforeNames[strings.ToLower(words[i-1].text)] {
			continue
		}
		noun := strings.TrimSuffix(w.text, "s")
		if stem, ok := strings.CutSuffix(w.text, "ies"); ok {
			noun = stem + "y"
		}
		rest := strings.Split(title[w.to:], " ")
		for j, verb := range rest[:min(len(rest), 3)] {
			rest[j] = cmp.Or(pluralVerbs[verb], verb)
		}
		form := standIn(title, "#"+w.text[len(noun):]) // "#", "#s" or "#es"
		yield(Pattern(title[:w.from]+noun+"(s)"+strings.Join(rest, " ")), span{form})
	}
}

func mayBeCounted(text string) bool {
	if len(text) < 2 || grammar[text] || isDigit(text[0]) {
		return false
	}
	return strings.Trim(text[1:], "abcdefghijklmnopqrstuvwxyz") == ""
}

// listPatterns gives a list whose items differ only in a name the pattern of a list with one item.
func listPatterns(title string, words []word, yield func(Pattern, ...span)) {
	line := before(title, placeMark)
	if !strings.ContainsAny(line, ",;") {
		return
	}
	names := listedNames(line, words)
	early := names[:min(len(names), 2*maxPairedSpans)]
	for i, first := range early {
		if len(strings.Fields(line[:first.from()])) < first.context() {
			continue
		}
		for j, second := range early[i:] {
			if second.from() <= first.to() || len(second) > 1 {
				continue
			}
			gap := line[first.to():second.from()]
			for _, last := range listEnds(line, first, gap, names[i+j:]) {
				list := slices.Clone(first) // its first name is the proof, as in a list of one
				list[len(list)-1].to = last.to()
				yield(Pattern(title[:list.from()]+"#"+title[list.to():]), list)
			}
		}
	}
}

// listedNames returns the spans without a comma, in the order of their first words.
func listedNames(line string, words []word) (names []span) {
	const maxNameWords = 4
	for i := range words {
		for j := i; j < min(len(words), i+maxNameWords) && !words[j].fixed; j++ {
			if j > i && line[words[j-1].to:words[j].from] != " " {
				break
			}
			names = append(names, words[i:j+1])
		}
	}
	return names
}

// listEnds returns the names that can be the last of a list which begins with first, and has gap between its names.
func listEnds(line string, first span, gap string, names []span) (ends []span) {
	at := strings.LastIndexAny(gap, ",;")
	head := line[:first.from()]
	if at < 0 {
		return nil
	}
	// The gap is the end of one item, a comma or semicolon, and the start of the next item.
	itemEnd := gap[:at]
	itemStart := strings.TrimPrefix(gap[at+1:], " ")
	beginsEarlier := strings.HasSuffix(head, gap)
	if beginsEarlier || !strings.HasSuffix(head, itemStart) {
		return nil
	}
	next := first.to() + len(gap)
	for _, name := range names {
		if name.from() != next {
			continue
		}
		switch tail := line[name.to():]; {
		case strings.HasPrefix(tail, gap): // the list goes on
			next = name.to() + len(gap)
			ends = nil
		case strings.HasPrefix(tail, itemEnd):
			ends = append(ends, name)
		}
	}
	return ends
}

package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

// Patterns for titles that differ only in an amount: "# line has" and "# lines have", or a list of one item and a list
// of three. A # in a title is a value, such as a number, that is masked already.
//
// Each pattern is yielded with its evidence: the words in which titles of that pattern may differ. [Join] accepts a
// pattern if the evidence of several titles varies enough.

// pluralVerbs maps the singular of a verb to its plural.
var pluralVerbs = map[string]string{"is": "are", "was": "were", "has": "have", "does": "do"}

// pluralPatterns yields patterns in which singular and plural are the same, such as "# line(s) have no rate". One title
// does not show which word is counted, so it yields one for each word near a #.
//
// The evidence is "#" for the singular, and "#" with the ending for the plural. [Join] treats those like codes,
// of which two different ones prove a pattern.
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
		if i > 0 && wordsBeforeProgramName[strings.ToLower(words[i-1].text)] { // "table order" and "table orders" are two names
			continue
		}
		noun := strings.TrimSuffix(w.text, "s")
		if stem, ok := strings.CutSuffix(w.text, "ies"); ok {
			noun = stem + "y"
		}
		rest := strings.Split(title[w.to:], " ")
		for j, verb := range rest[:min(len(rest), 3)] { // a verb among the next words becomes plural too
			rest[j] = cmp.Or(pluralVerbs[verb], verb)
		}
		form := standIn(title, "#"+w.text[len(noun):]) // "#", "#s" or "#es"
		yield(Pattern(title[:w.from]+noun+"(s)"+strings.Join(rest, " ")), span{form})
	}
}

// mayBeCounted reports whether a word may be a plain noun.
func mayBeCounted(text string) bool {
	if len(text) < 2 || grammarWords[text] || isDigit(text[0]) {
		return false
	}
	return strings.Trim(text[1:], "abcdefghijklmnopqrstuvwxyz") == ""
}

// listPatterns gives a list whose items differ only in a name the same pattern as a list of one item. So "no stock for
// kiwi (need #), lime (need #)" yields "no stock for # (need #)". It tries each pair of names as the first two of such
// a list.
func listPatterns(title string, words []word, yield func(Pattern, ...span)) {
	line := before(title, placeMark)
	if !strings.ContainsAny(line, ",;") {
		return
	}
	names := listedNames(line, words)
	pairedNames := names[:min(len(names), 2*maxPairedSpans)] // bounds the work for a long title
	for i, first := range pairedNames {
		if len(strings.Fields(line[:first.from()])) < first.minOtherWords() {
			continue
		}
		for j, second := range pairedNames[i:] {
			// second only marks where the gap ends, so a single word is enough. listEnds tries the longer names.
			if second.from() <= first.to() || len(second) > 1 {
				continue
			}
			gap := line[first.to():second.from()]
			namesFromSecond := names[i+j:]
			for _, last := range listEnds(line, first, gap, namesFromSecond) {
				// The # replaces all from the first name to the last. The evidence is the first name, as in a list of one.
				list := slices.Clone(first)
				list[len(list)-1].to = last.to()
				yield(Pattern(title[:list.from()]+"#"+title[list.to():]), list)
			}
		}
	}
}

// listedNames returns each short run of words that may be a name in a list, in the order of their first words. Only a
// space may separate its words.
func listedNames(line string, words []word) (names []span) {
	const maxNameWords = 4
	for i := range words {
		for j := i; j < min(len(words), i+maxNameWords) && !words[j].neverValue; j++ {
			if j > i && line[words[j-1].to:words[j].from] != " " {
				break
			}
			names = append(names, words[i:j+1])
		}
	}
	return names
}

// listEnds follows a list that begins with the name first, and has the text gap between each two names, such as " (need
// #), ". It returns the spans among names that may be the list's last name, or nil if there is no such list.
func listEnds(line string, first span, gap string, names []span) (ends []span) {
	comma := strings.LastIndexAny(gap, ",;")
	head := line[:first.from()]
	if comma < 0 {
		return nil
	}
	// The gap is the end of one item, a comma or semicolon, and the start of the next item.
	itemEnd := gap[:comma]
	itemStart := strings.TrimPrefix(gap[comma+1:], " ")
	hasItemBeforeFirst := strings.HasSuffix(head, gap)
	if hasItemBeforeFirst || !strings.HasSuffix(head, itemStart) {
		return nil
	}
	nextNameStart := first.to() + len(gap)
	for _, name := range names {
		if name.from() != nextNameStart {
			continue
		}
		switch tail := line[name.to():]; {
		case strings.HasPrefix(tail, gap): // the list goes on
			nextNameStart = name.to() + len(gap)
			ends = nil
		case strings.HasPrefix(tail, itemEnd):
			ends = append(ends, name)
		}
	}
	return ends
}

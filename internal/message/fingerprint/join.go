package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

// Pattern is a title with # for one or two names, which only a comparison of several titles shows to be values.
type Pattern string

// patternSuffix ends the id of every pattern, so that a search for most other ids need not compute patterns.
const patternSuffix = "ff"

// ID differs from the id of an equal title, which must not select more messages than were listed under it.
func (p Pattern) ID() string {
	return hash(patternDomain + string(p))[len(patternSuffix):] + patternSuffix
}

func isPatternID(id string) bool { return strings.HasSuffix(id, patternSuffix) }

// Patterns returns all patterns that a title fits.
func Patterns(title string) (all []Pattern) {
	eachPattern(title, func(p Pattern, _ ...span) { all = append(all, p) })
	return all
}

// candidate is a pattern, with the titles that fit it and their words at each #.
type candidate struct {
	pattern Pattern
	titles  []string
	spans   [2][]span
}

// candidateKey tells the # of a value apart from those that the titles had already.
type candidateKey struct {
	pattern                        Pattern
	bytesBefore, bytesAfter, spans int
}

// Join returns the pattern of each title that differs from enough others only in a value. A pattern gets all titles that
// fit it or none, so that its id selects what was listed.
func Join(titles []string) map[string]Pattern {
	all := map[candidateKey]*candidate{}
	fitting := map[Pattern][]string{}
	for _, title := range slices.Compact(slices.Sorted(slices.Values(titles))) {
		eachPattern(title, func(p Pattern, spans ...span) {
			fitting[p] = append(fitting[p], title)
			if slices.ContainsFunc(spans, span.isWeak) { // the title fits, but is no evidence
				return
			}
			key := candidateKey{
				pattern:     p,
				bytesBefore: spans[0].from(),
				bytesAfter:  len(title) - spans[len(spans)-1].to(),
				spans:       len(spans),
			}
			if all[key] == nil {
				all[key] = &candidate{pattern: p}
			}
			all[key].add(title, spans)
		})
	}
	joined := map[string]Pattern{}
	for _, c := range proven(all) {
		someAreTaken := slices.ContainsFunc(fitting[c.pattern], func(title string) bool { return joined[title] != "" })
		if someAreTaken {
			continue
		}
		for _, title := range fitting[c.pattern] {
			joined[title] = c.pattern
		}
	}
	return joined
}

// add counts a title as evidence for c. A title can yield one pattern several times in a row, and counts once.
func (c *candidate) add(title string, spans []span) {
	if n := len(c.titles); n > 0 && c.titles[n-1] == title {
		return
	}
	c.titles = append(c.titles, title)
	for i, s := range spans {
		c.spans[i] = append(c.spans[i], s)
	}
}

// proven returns the candidates whose words vary at each #, largest first.
func proven(all map[candidateKey]*candidate) (some []*candidate) {
	for _, c := range all {
		if len(c.titles) > 1 && c.isProven() {
			some = append(some, c)
		}
	}
	slices.SortFunc(some, func(a, b *candidate) int {
		return cmp.Or(len(b.titles)-len(a.titles), len(b.pattern)-len(a.pattern), cmp.Compare(a.pattern, b.pattern))
	})
	return some
}

func isCode(text string) bool {
	if strings.ContainsAny(text, "#0123456789") {
		return true
	}
	return isUpper(text[0]) && text == strings.ToUpper(text)
}

// varies reports whether the spans take enough values. An end with few values is part of the sentence, unless the spans
// have clear bounds. beside says that another # of the pattern is proven, so less will do.
func varies(spans []span, beside bool) bool {
	firstWords, lastWords := map[string]bool{}, map[string]bool{}
	need := minValues
	allCodes, allBounded := true, true
	for _, s := range spans {
		first, last := s[0], s[len(s)-1]
		firstWords[first.text] = true
		lastWords[last.text] = true
		allCodes = allCodes && len(s) == 1 && isCode(first.text)
		allBounded = allBounded && s.hasClearBounds()
		if first.doubtful {
			need = minDoubtfulValues
		}
	}
	// If the scanner has masked one code here, another such as ABCDEF is a value that happens to have no digit.
	expectsValue := firstWords["#"] || beside
	if allCodes && expectsValue {
		need = minCodeValues
	}
	fewer := min(len(firstWords), len(lastWords))
	more := max(len(firstWords), len(lastWords))
	if fewer >= need {
		return true
	}
	return allBounded && more >= need && fewer > 1
}

func (c *candidate) isProven() bool {
	const alone, withOther = false, true
	a, b := c.spans[0], c.spans[1]
	if b == nil {
		return varies(a, alone)
	}
	if varies(a, alone) && varies(b, withOther) {
		return true
	}
	return varies(b, alone) && varies(a, withOther)
}

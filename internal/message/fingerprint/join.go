package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

// Masking misses values that look like ordinary words. "tenant acme is suspended" and "tenant globex is suspended" are
// therefore two titles, and only a comparison shows that they share one cause. So a list of groups joins them
// under a pattern, "tenant # is suspended".
//
// join_spans.go and join_amounts.go list the patterns that a title could fit, and join_words.go says which words may be
// values. This file accepts a pattern if enough titles fit it with different values.

// Pattern is a title with a # in place of the words in which similar titles differ.
type Pattern string

// patternSuffix ends the id of every pattern, so that a search for most other ids need not compute patterns.
const patternSuffix = "ff"

// ID returns the id of the joined group. It differs from the id of a title with the same text, because that id must not
// select more messages than were listed under it.
func (p Pattern) ID() string {
	return hash(patternDomain + string(p))[len(patternSuffix):] + patternSuffix
}

func isPatternID(id string) bool { return strings.HasSuffix(id, patternSuffix) }

// Patterns returns all patterns that a title fits.
func Patterns(title string) (patterns []Pattern) {
	eachPattern(title, func(p Pattern, _ ...span) { patterns = append(patterns, p) })
	return patterns
}

// candidate is a pattern, with the evidence for it.
type candidate struct {
	pattern Pattern
	titles  []string
	spans   [2][]span // spans[i][j] is what titles[j] has at the i-th new #; spans[1] is nil if there is one new #
}

// candidateKey identifies a candidate. The pattern alone is not enough: titles already contain #s, so one pattern can
// result from replacing words at different positions.
type candidateKey struct {
	pattern                 Pattern
	bytesBefore, bytesAfter int // before the first new #, and after the last
	newPlaceholders         int // the number of new #s
}

// Join returns the pattern of each title that differs from enough others only in a value. Other titles are not in the
// result. A pattern gets either all titles that fit it or none, so that its id later selects exactly what was listed.
func Join(titles []string) map[string]Pattern {
	candidates := map[candidateKey]*candidate{}
	titlesThatFit := map[Pattern][]string{}
	for _, title := range slices.Compact(slices.Sorted(slices.Values(titles))) {
		eachPattern(title, func(p Pattern, spans ...span) {
			titlesThatFit[p] = append(titlesThatFit[p], title)
			if slices.ContainsFunc(spans, span.isNoEvidence) { // the title fits, but is no evidence
				return
			}
			key := candidateKey{
				pattern:         p,
				bytesBefore:     spans[0].from(),
				bytesAfter:      len(title) - spans[len(spans)-1].to(),
				newPlaceholders: len(spans),
			}
			if candidates[key] == nil {
				candidates[key] = &candidate{pattern: p}
			}
			candidates[key].add(title, spans)
		})
	}
	joined := map[string]Pattern{}
	for _, c := range proven(candidates) {
		overlapsEarlierPattern := slices.ContainsFunc(titlesThatFit[c.pattern], func(title string) bool { return joined[title] != "" })
		if overlapsEarlierPattern {
			continue
		}
		for _, title := range titlesThatFit[c.pattern] {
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

// proven returns the candidates that have enough evidence, those with the most titles first.
func proven(candidates map[candidateKey]*candidate) (accepted []*candidate) {
	for _, c := range candidates {
		if len(c.titles) > 1 && c.isProven() {
			accepted = append(accepted, c)
		}
	}
	slices.SortFunc(accepted, func(a, b *candidate) int {
		return cmp.Or(len(b.titles)-len(a.titles), len(b.pattern)-len(a.pattern), cmp.Compare(a.pattern, b.pattern))
	})
	return accepted
}

// looksLikeCode reports whether a word looks like an id or a code: it has a # or a digit, or is all in capitals.
func looksLikeCode(text string) bool {
	if strings.ContainsAny(text, "#0123456789") {
		return true
	}
	return isUpper(text[0]) && text == strings.ToUpper(text)
}

// variesLikeValue reports whether spans, the words that several titles have at one #, differ enough to be values.
// otherIsProven says that the pattern's other # is known to be a value, so that fewer codes will do.
//
// Both the first and the last word must vary. In "vendor acme", "vendor globex" and "vendor hooli", the first word
// belongs to the sentence. If the spans have clear bounds, as the names "Acme Ltd" and "Globex Inc" do, one end needs
// only two different words.
func variesLikeValue(spans []span, otherIsProven bool) bool {
	firstWords, lastWords := map[string]bool{}, map[string]bool{}
	minDistinct := minValues
	allCodes, allBounded := true, true
	for _, s := range spans {
		first, last := s[0], s[len(s)-1]
		firstWords[first.text] = true
		lastWords[last.text] = true
		allCodes = allCodes && len(s) == 1 && looksLikeCode(first.text)
		allBounded = allBounded && s.hasClearBounds()
		if first.needsMoreEvidence {
			minDistinct = minAmbiguousValues
		}
	}
	// If one title already has a # here, a code such as ABCDEF in another is a value that happens to have no digit.
	expectsValue := firstWords["#"] || otherIsProven
	if allCodes && expectsValue {
		minDistinct = minCodeValues
	}
	distinctAtSteadierEnd := min(len(firstWords), len(lastWords))
	distinctAtOtherEnd := max(len(firstWords), len(lastWords))
	if distinctAtSteadierEnd >= minDistinct {
		return true
	}
	return allBounded && distinctAtOtherEnd >= minDistinct && distinctAtSteadierEnd > 1
}

// isProven reports whether the words at each new # vary enough. Of two, one must do so without the other's help.
func (c *candidate) isProven() bool {
	const alone, withOther = false, true
	a, b := c.spans[0], c.spans[1]
	if b == nil {
		return variesLikeValue(a, alone)
	}
	if variesLikeValue(a, alone) && variesLikeValue(b, withOther) {
		return true
	}
	return variesLikeValue(b, alone) && variesLikeValue(a, withOther)
}

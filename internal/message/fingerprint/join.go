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
			key := candidateKey{p, spans[0].from(), len(title) - spans[len(spans)-1].to(), len(spans)}
			c := all[key]
			fitting[p] = append(fitting[p], title)
			if slices.ContainsFunc(spans, span.isWeak) {
				return
			}
			if c == nil {
				c = &candidate{pattern: p}
				all[key] = c
			}
			if n := len(c.titles); n == 0 || c.titles[n-1] != title {
				c.titles = append(c.titles, title)
				for i, s := range spans {
					c.spans[i] = append(c.spans[i], s)
				}
			}
		})
	}
	joined := map[string]Pattern{}
	for _, c := range proven(all) {
		if !slices.ContainsFunc(fitting[c.pattern], func(title string) bool { return joined[title] != "" }) {
			for _, title := range fitting[c.pattern] {
				joined[title] = c.pattern
			}
		}
	}
	return joined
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
	return strings.ContainsAny(text, "#0123456789") || isUpper(text[0]) && text == strings.ToUpper(text)
}

// varies reports whether the spans take enough values. An end with few values is part of the sentence, unless the spans
// have clear bounds. beside says that another # of the pattern is proven, so less will do.
func varies(spans []span, beside bool) bool {
	first, last := map[string]bool{}, map[string]bool{}
	need, codes, bounded := minValues, true, true
	for _, s := range spans {
		a, z := s[0], s[len(s)-1]
		first[a.text] = true
		last[z.text] = true
		codes = codes && len(s) == 1 && isCode(a.text)
		bounded = bounded && s.hasClearBounds()
		if a.doubtful {
			need = minDoubtfulValues
		}
	}
	if codes && (first["#"] || beside) { // a code that happens to have no digit
		need = 2
	}
	few, many := min(len(first), len(last)), max(len(first), len(last))
	return few >= need || bounded && many >= need && few > 1
}

func (c *candidate) isProven() bool {
	a, b := c.spans[0], c.spans[1]
	if b == nil {
		return varies(a, false)
	}
	return varies(a, false) && varies(b, true) || varies(b, false) && varies(a, true)
}

package filter

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These functions look for the syntax of filters in a text that may not be a valid one: a filter that an old release
// has stored, a search that somebody has pasted, or an argument on a command line.

var (
	// legacyPart matches a part as the releases without operators read it: an optional field, and a value.
	legacyPart = regexp.MustCompile(`(?:([a-z]+):)?(` + inQuotes + `|\S+)`)

	// filterSyntax matches a text that has something of a filter, even if it is not valid.
	filterSyntax = anyOf(
		`^(`+strings.Join(fieldNames, "|")+`):`,
		`^[-!(]`,
		`[=<>*"]`,
		`(^| )(OR|AND|NOT)( |$)`,
		` (-\S|[a-z]+:\S)`, // a later part that is negated, or has a field
	)
)

// QuoteOperators converts a filter that a release without operators has stored. It quotes each value that would now be
// read differently, or refused.
func QuoteOperators(text string) string {
	seen := map[string]bool{} // by field
	afterTime := false        // the part before has a time
	return legacyPart.ReplaceAllStringFunc(text, func(part string) string {
		match := legacyPart.FindStringSubmatch(part)
		field, value := match[1], match[2]
		if isQuoted := value[0] == '"'; !isQuoted {
			isRefusedRepeat := seen[field] && slices.Contains(singleValued, field)
			wouldJoinTime := afterTime && restOfTime.FindString(" "+part) != "" // as in since:2026-12-27 08:00
			if isRefusedRepeat || wouldJoinTime || !meansSameUnquoted(field, value) {
				part = prefixOf(field) + strconv.Quote(value)
			}
		}
		seen[field] = true
		afterTime = field == "since" || field == "before"
		return part
	})
}

// HasOperators reports whether a text, valid or not, has something that looks like an operator.
func HasOperators(text string) bool {
	return slices.ContainsFunc(legacyPart.FindAllStringSubmatch(text, -1), func(match []string) bool {
		part, field, value := match[0], match[1], match[2]
		if value[0] == '"' || meansSameUnquoted(field, value) {
			return false
		}
		isFilterLike := slices.Contains(fieldNames, field) || filterSyntax.MatchString(strings.Trim(part, `()"`))
		return isFilterLike || foreignInWord.MatchString(part) || wildWord.MatchString(part)
	})
}

// IsOperand reports whether an argument on a command line is a filter, and not the name of a queue. It also recognises
// a filter with a mistake.
func IsOperand(arg string) bool { return filterSyntax.MatchString(arg) }

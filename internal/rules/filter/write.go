package filter

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// This file writes and rewrites the text of filters, such as for the links of the console and for suggested commands.

var (
	// plainValue and plainPath match the texts that may need no quotes. globText matches the text between wildcards.
	plainValue = regexp.MustCompile(`^[\w.*?/@=+-]+$`)
	plainPath  = regexp.MustCompile(`^[\pL\pN_.*-]+$`)
	globText   = regexp.MustCompile(`[^*?]+`)

	// endsWithOperator matches a text that ends with a keyword, or with an operator after a space.
	endsWithOperator = regexp.MustCompile(`(^|[\s(!"-])(OR|AND|NOT)\s*$|\s(` + operators + `)\s*$`)
)

// Part writes a condition that selects this very value, with quotes if it needs them. field is empty for words, and may
// be a path such as body.qty.
func Part(field, value string) string {
	if !plainValue.MatchString(value) || !meansSameUnquoted(field, value) {
		value = strconv.Quote(value)
	}
	return prefixOf(field) + value
}

// Glob is [Part] for a value in which * and ? are wildcards.
func Glob(field, glob string) string {
	if !strings.ContainsAny(glob, "*?") {
		return Part(field, glob)
	}
	if !plainPath.MatchString(glob) || glob[0] == '-' {
		glob = globText.ReplaceAllStringFunc(glob, strconv.Quote)
	}
	return prefixOf(field) + glob
}

// prefixOf returns what comes before the value in a condition on field, such as "queue:" or "body.qty=".
func prefixOf(field string) string {
	switch source := sourcePrefix.FindString(field); {
	case field == "":
		return ""
	case source == "":
		return field + ":"
	case plainPath.MatchString(field):
		return field + "="
	default:
		return source + strconv.Quote(field[len(source):]) + "="
	}
}

// meansSameUnquoted reports whether a value means the same with and without quotes.
func meansSameUnquoted(field, value string) bool {
	root, err := Parse(prefixOf(field)+value, time.Now())
	if err != nil || len(root.Children) != 1 {
		return false
	}
	c := root.Children[0]
	quotesWouldEndWildcards := c.Wild() && !c.isOnQueueOrBroker()
	return c.Value == value && !quotesWouldEndWildcards
}

// Append adds a part to a filter. If the filter is invalid and ends with an operator, as "a OR" does, that operator
// would take the new part as its operand. Such a filter is returned without the part, so that its mistake is reported
// later.
func Append(text, part string) string {
	const tailBytes = 8 // enough for a keyword and what comes before it
	text = strings.TrimSpace(text)
	tail := text[max(len(text)-tailBytes, 0):]
	if endsWithOperator.MatchString(tail) {
		if _, err := Parse(text, time.Now()); err != nil {
			return text
		}
	}
	return strings.TrimSpace(text + " " + part)
}

// FixTimes turns the ages in a filter into times, so that it means the same later.
func FixTimes(text string, now time.Time) string {
	return rewrite(text, now, func(c *Node) string {
		if !c.isOnTime() {
			return ""
		}
		operator := ":"
		if c.exact {
			operator = exactOperator
		}
		return c.Name + operator + c.Time.UTC().Format(time.RFC3339Nano)
	})
}

// MaskValues hides the values of comparisons, from a person who may not see bodies and headers. It hides an invalid
// filter completely.
func MaskValues(text string) string {
	if _, err := Parse(text, time.Now()); err != nil { // such as a long filter that was cut
		return redact.Mask
	}
	return rewrite(text, time.Now(), func(c *Node) string {
		if c.Kind != Comparison {
			return ""
		}
		return comparisonStart.FindString(text[c.start:]) + strconv.Quote(redact.Mask)
	})
}

// rewrite replaces each condition for which replacement returns a text. An invalid filter stays as it is.
func rewrite(text string, now time.Time, replacement func(*Node) string) string {
	root, err := Parse(text, now)
	if err != nil {
		return text
	}
	for _, c := range slices.Backward(slices.Collect(root.Conditions())) { // backwards, so that the offsets stay valid
		if replaced := replacement(c); replaced != "" {
			text = text[:c.start] + replaced + text[c.end:]
		}
	}
	return text
}

// Operands splits the parts of a filter into the arguments of a command, which joins them again. The shell then needs
// no quotes for their spaces. A part with double quotes stays whole.
func Operands(parts []string) (words []string) {
	for _, part := range parts {
		if strings.Contains(part, `"`) {
			words = append(words, part)
		} else {
			words = append(words, strings.Fields(part)...)
		}
	}
	return words
}

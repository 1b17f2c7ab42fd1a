package filter

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

var (
	plainValue = regexp.MustCompile(`^[\w.*?/@=+-]+$`)
	plainPath  = regexp.MustCompile(`^[\pL\pN_.*-]+$`)
	globText   = regexp.MustCompile(`[^*?]+`)
	openEnd    = regexp.MustCompile(`(^|[\s(!"-])(OR|AND|NOT)\s*$|\s(` + operators + `)\s*$`)
	formerPart = regexp.MustCompile(`(?:([a-z]+):)?(` + inQuotes + `|\S+)`)
	operand    = regexp.MustCompile(`^(` + strings.Join(fieldNames, "|") + `):|^[-!(]|[=<>*"]|(^| )(OR|AND|NOT)( |$)| (-\S|[a-z]+:\S)`)
)

// Part writes a condition that selects this very value. field is empty for words, and may be a path such as body.qty.
func Part(field, value string) string {
	if !plainValue.MatchString(value) || !isLiteral(field, value) {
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

// isLiteral reports whether a value means the same with and without quotes.
func isLiteral(field, value string) bool {
	root, err := Parse(prefixOf(field)+value, time.Now())
	if err != nil || len(root.Children) != 1 {
		return false
	}
	c := root.Children[0]
	return c.Value == value && (!c.Wild() || c.Is("queue", "place", "broker"))
}

// Append adds a part. It leaves a filter that ends with an operator as it is, so that the mistake is reported.
func Append(text, part string) string {
	text = strings.TrimSpace(text)
	if openEnd.MatchString(text[max(len(text)-8, 0):]) {
		if _, err := Parse(text, time.Now()); err != nil {
			return text
		}
	}
	return strings.TrimSpace(text + " " + part)
}

// FixTimes turns the ages in a filter into times.
func FixTimes(text string, now time.Time) string {
	return rewrite(text, now, func(c *Node) string {
		if !c.Is("since", "before") {
			return ""
		}
		return c.Name + ":" + c.Time.UTC().Format(time.RFC3339Nano)
	})
}

// MaskValues hides the values of comparisons, which come from bodies and headers.
func MaskValues(text string) string {
	if _, err := Parse(text, time.Now()); err != nil { // a long one may have been cut
		return redact.Mask
	}
	return rewrite(text, time.Now(), func(c *Node) string {
		if c.Kind != Comparison {
			return ""
		}
		return comparisonStart.FindString(text[c.start:]) + strconv.Quote(redact.Mask)
	})
}

// rewrite replaces the conditions for which with returns a text.
func rewrite(text string, now time.Time, with func(*Node) string) string {
	root, err := Parse(text, now)
	if err != nil {
		return text
	}
	for _, c := range slices.Backward(slices.Collect(root.Conditions())) {
		if other := with(c); other != "" {
			text = text[:c.start] + other + text[c.end:]
		}
	}
	return text
}

// QuoteOperators keeps the meaning of a filter from a release that had no operators.
func QuoteOperators(text string) string {
	seen, afterTime := map[string]bool{}, false
	return formerPart.ReplaceAllStringFunc(text, func(part string) string {
		m := formerPart.FindStringSubmatch(part)
		field, value := m[1], m[2]
		repeated := seen[field] && slices.Contains(singleValued, field)
		if value[0] != '"' && (repeated || afterTime && restOfTime.FindString(" "+part) != "" || !isLiteral(field, value)) {
			part = prefixOf(field) + strconv.Quote(value)
		}
		seen[field] = true
		afterTime = field == "since" || field == "before"
		return part
	})
}

// HasOperators reports whether a text, valid or not, has something that looks like an operator.
func HasOperators(text string) bool {
	return slices.ContainsFunc(formerPart.FindAllStringSubmatch(text, -1), func(m []string) bool {
		known := slices.Contains(fieldNames, m[1])
		return m[2][0] != '"' && !isLiteral(m[1], m[2]) &&
			(known || operand.MatchString(strings.Trim(m[0], `()"`)) || foreignInWord.MatchString(m[0]) || wildWord.MatchString(m[0]))
	})
}

// IsOperand tells a filter on a command line from the name of a queue. It also recognises a filter with a mistake.
func IsOperand(arg string) bool { return operand.MatchString(arg) }

// Operands splits the parts of a filter into words for a command, which joins them again. A space would need an escape.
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

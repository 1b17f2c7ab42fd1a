package redact

import (
	"regexp"
	"slices"
	"strings"
)

// names returns the names that stand directly before hidden values.
func (r Rules) names() []string {
	names := slices.Clone(r.headers)
	for _, path := range r.fields {
		names = append(names, path[len(path)-1])
	}
	return names
}

var (
	assignment = regexp.MustCompile(`^["'\])]* ?(?:=>|[:=]) ?`)
	// printedValue is quoted, or opens a bracket, or is bare.
	printedValue = regexp.MustCompile(`^(?:b?"[^"]*"?|b?'[^']*'?|[\w.&]*[{(\[]|[^\s,;&})\]]+)`)
)

// namedValues finds the values behind hidden names, as languages print their objects. It leaves sentences such as
// "email: must be valid" alone.
func (r Rules) namedValues(text string) (spans []span) {
	lower := lowerBytes(text)
	for _, name := range r.names() {
		for from := 0; name != ""; {
			at := strings.Index(lower[from:], name)
			if at < 0 {
				break
			}
			at += from
			value := assignedValue(text, at+len(name))
			if strings.HasSuffix(lower[:at], "<") {
				inner, _, _ := strings.Cut(lower[at:], "</"+name)
				value = span{at + len(name), at + max(len(inner), len(name))}
			}
			if !slices.Contains([]string{"", "null", "none", "nil", "<nil>", "true", "false", Mask}, lower[value.start:value.end]) {
				spans = append(spans, value)
			}
			from = value.end
		}
	}
	return spans
}

// assignedValue returns an empty span if no value follows.
func assignedValue(text string, at int) span {
	sign := assignment.FindString(text[at:])
	if sign == "" {
		return span{at, at}
	}
	start := at + len(sign)
	value := printedValue.FindString(text[start:])
	switch {
	case value == "", sign == ": " && !strings.ContainsAny(value, `"'{([@`+digits):
		return span{at, at}
	case strings.ContainsAny(value[len(value)-1:], "{(["):
		return span{start, start + bracketsEnd(text[start:])}
	}
	return span{start, start + len(value)}
}

func bracketsEnd(text string) int {
	depth := 0
	for at, c := range text {
		switch c {
		case '{', '(', '[':
			depth++
		case '}', ')', ']':
			depth--
			if depth == 0 {
				return at + 1
			}
		}
	}
	return len(text)
}

package redact

import (
	"regexp"
	"slices"
	"strings"
)

// This file finds hidden values in free text by the names before them, as in card=4111 or <card>4111</card>. A [Masker]
// needs that where it cannot take the values from a decoded body.

// hiddenNames returns the names that stand directly before hidden values: those of the headers, and the last name of
// each field.
func (r Rules) hiddenNames() []string {
	names := slices.Clone(r.headers)
	for _, path := range r.fields {
		names = append(names, path[len(path)-1])
	}
	return names
}

var (
	// assignment matches what lies between a name and its value: closing quotes or brackets, and then :, = or =>.
	assignment = regexp.MustCompile(`^["'\])]* ?(?:=>|[:=]) ?`)
	// printedValue matches a quoted string (Python's b'…' too), the start of a structure such as Card{ or [, or a bare
	// word.
	printedValue = regexp.MustCompile(`^(?:b?"[^"]*"?|b?'[^']*'?|[\w.&]*[{(\[]|[^\s,;&})\]]+)`)
)

// ignoredValues stay visible even behind a hidden name, as in card=null.
var ignoredValues = []string{"", "null", "none", "nil", "<nil>", "true", "false", Mask}

// namedValues finds the values behind hidden names, as programming languages print their objects. It leaves sentences
// such as "email: must be valid" alone.
func (r Rules) namedValues(text string) (spans []span) {
	lower := lowerBytes(text)
	for _, name := range r.hiddenNames() {
		if name == "" {
			continue
		}
		for from := 0; ; {
			at := strings.Index(lower[from:], name)
			if at < 0 {
				break
			}
			at += from
			value := assignedValue(text, at+len(name))
			// If the name is an XML tag, take all up to its end tag, or to the end of the text.
			if strings.HasSuffix(lower[:at], "<") {
				element, _, _ := strings.Cut(lower[at:], "</"+name) // begins with the name
				nameEnd := at + len(name)
				value = span{nameEnd, max(at+len(element), nameEnd)}
			}
			if !slices.Contains(ignoredValues, lower[value.start:value.end]) {
				spans = append(spans, value)
			}
			from = value.end
		}
	}
	return spans
}

// assignedValue returns the span of the value that is assigned to a name which ends at the offset at. The span is empty
// if no value follows.
func assignedValue(text string, at int) span {
	operator := assignment.FindString(text[at:])
	if operator == "" {
		return span{at, at}
	}
	start := at + len(operator)
	value := printedValue.FindString(text[start:])
	// A colon, a space and a plain word begin a sentence, as in "email: must be valid".
	isSentence := operator == ": " && !strings.ContainsAny(value, `"'{([@`+digits)
	switch {
	case value == "", isSentence:
		return span{at, at}
	case strings.ContainsAny(value[len(value)-1:], "{(["): // a structure runs to its closing bracket
		return span{start, start + bracketsEnd(text[start:])}
	}
	return span{start, start + len(value)}
}

// bracketsEnd returns the offset after the bracket that closes the first one in text, or the end of text if none does.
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

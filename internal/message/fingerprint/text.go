package fingerprint

import (
	"strings"
	"unicode/utf8"
)

// prefixedIfAny returns label+text, or "" if text is empty.
func prefixedIfAny(label, text string) string {
	if text == "" {
		return ""
	}
	return label + text
}

// oneLine cuts text to maxBytes, makes it valid UTF-8, and turns each run of white space into one space.
func oneLine(text string, maxBytes int) string {
	return strings.Join(strings.Fields(strings.ToValidUTF8(cut(text, maxBytes), "?")), " ")
}

// cut returns the start of text, with at most maxBytes. It does not split a character.
func cut(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	for maxBytes > 0 && !utf8.RuneStart(text[maxBytes]) {
		maxBytes--
	}
	return text[:maxBytes]
}

// lastBytes returns the end of text, from a character boundary.
func lastBytes(text string, maxBytes int) string {
	start := max(len(text)-maxBytes, 0)
	for start < len(text) && !utf8.RuneStart(text[start]) {
		start++
	}
	return text[start:]
}

// validText replaces each byte that is not valid UTF-8 with U+FFFD.
func validText(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	return string([]rune(text))
}

func containsAny(text string, parts ...string) bool {
	for _, part := range parts {
		if strings.Contains(text, part) {
			return true
		}
	}
	return false
}

func hasAnyPrefix(text string, prefixes ...string) bool {
	for _, prefix := range prefixes {
		if strings.HasPrefix(text, prefix) {
			return true
		}
	}
	return false
}

// before returns the text before the first mark, or all of it if there is none.
func before(text, mark string) string {
	text, _, _ = strings.Cut(text, mark)
	return text
}

// after returns the text after the first mark, or "" if there is none.
func after(text, mark string) string {
	_, text, _ = strings.Cut(text, mark)
	return text
}

// afterLast returns what follows the last of these characters, or the whole text.
func afterLast(text, chars string) string { return text[strings.LastIndexAny(text, chars)+1:] }

func wordSet(list string) map[string]bool {
	set := map[string]bool{}
	for _, word := range strings.Fields(list) {
		set[word] = true
	}
	return set
}

// isOneLine reports whether text has no line break, not even one that is escaped as in JSON.
func isOneLine(text string) bool { return !containsAny(text, "\n", `\n`) }

// indented reports whether a line, which must not be empty, begins with a space or a tab.
func indented(l string) bool { return l[0] == ' ' || l[0] == '\t' }

// withoutMargin removes a line's indentation, which in Python's exception groups includes bars.
func withoutMargin(line string) string { return strings.TrimLeft(line, " \t|") }

func margin(line string) int { return len(line) - len(withoutMargin(line)) }

// wordLength returns the length of the word with which text begins. A word may have hyphens inside.
func wordLength(text string) int {
	if text == "" || !isWordByte(text[0]) {
		return 0
	}
	n := 1
	for n < len(text) && (isWordByte(text[n]) || text[n] == '-') {
		n++
	}
	for n > 0 && text[n-1] == '-' {
		n--
	}
	return n
}

func isWordByte(c byte) bool {
	isLetter := isLower(c) || isUpper(c) || c >= utf8.RuneSelf
	return isLetter || isDigit(c) || c == '_'
}

func isLower(c byte) bool { return c >= 'a' && c <= 'z' }

func isUpper(c byte) bool { return c >= 'A' && c <= 'Z' }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

package filter

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// This file reads the quotes and the wildcards (* and ?) of a condition's value. A value with wildcards is compiled
// into a regular expression.

// setValue sets Value from the typed text, and compiles its pattern if it has wildcards.
func (n *Node) setValue(raw string) error {
	if n.quoted {
		return n.setQuotedValue(raw)
	}
	if raw[0] == '"' { // the quote was never closed
		return wrongQuotesError(raw)
	}
	n.Value = raw
	if !n.hasWildcards() {
		return nil
	}
	return n.compile(n.globToRegexp(raw))
}

// setQuotedValue takes a value that consists of quoted texts and the wildcards between them.
func (n *Node) setQuotedValue(raw string) error {
	var value, expression strings.Builder
	wild := false
	for _, piece := range valuePiece.FindAllString(raw, -1) {
		isWildcard := piece == "*" || piece == "?"
		text := piece
		if !isWildcard {
			unquoted, err := strconv.Unquote(piece)
			if err != nil {
				return wrongQuotesError(raw)
			}
			text = unquoted
		}
		value.WriteString(text)
		if isWildcard || (n.isOnQueueOrBroker() && !n.exact) { // in such names, quotes do not turn wildcards off
			wild = wild || strings.ContainsAny(text, "*?")
			expression.WriteString(n.globToRegexp(text))
		} else {
			expression.WriteString(regexp.QuoteMeta(text))
		}
	}
	n.Value = value.String()
	if !wild {
		return nil
	}
	return n.compile(expression.String())
}

func wrongQuotesError(raw string) error {
	return fmt.Errorf("the quotes of %.60s are wrong: close them, and write a backslash twice", raw)
}

// hasWildcards reports whether a value without quotes has a * or ? that is meant as a wildcard.
func (n *Node) hasWildcards() bool {
	switch {
	case n.Kind == Words:
		return !pastedURL.MatchString(n.Value) && wildWord.MatchString(maskGoPointers(n.Value))
	case n.Is("type"):
		return strings.ContainsAny(maskGoPointers(n.Value), "*?")
	}
	return strings.ContainsAny(n.Value, "*?")
}

var (
	// goPointer matches a star that is no wildcard, as in *net.OpError or main.(*T).run.
	goPointer = regexp.MustCompile(`^\*[a-z]\w*\.[A-Z]\w*|\(\*\w+\)`)

	// wildWord matches a word with a wildcard. A question mark counts only at the end of a number, so "why?" has none.
	wildWord = regexp.MustCompile(`\*|\d\?+$`)
)

// maskGoPointers replaces Go's pointer types by a plain letter, so that their stars are not taken for wildcards.
func maskGoPointers(text string) string { return goPointer.ReplaceAllString(text, "x") }

// These turn the wildcards that regexp.QuoteMeta has escaped into expressions. The first pair skips an escaped
// backslash. In words, a wildcard does not reach across a space or the punctuation around a value.
var (
	wordWildcards  = strings.NewReplacer(`\\`, `\\`, `\*`, `[^\s"<>,]*`, `\?`, `[^\s"<>,]`)
	valueWildcards = strings.NewReplacer(`\\`, `\\`, `\*`, `.*`, `\?`, `.`)
)

func (n *Node) globToRegexp(glob string) string {
	if n.Kind == Words {
		return wordWildcards.Replace(regexp.QuoteMeta(glob))
	}
	return valueWildcards.Replace(regexp.QuoteMeta(glob))
}

// compile sets the pattern for a value with wildcards. The kind of condition decides how much of a text the expression
// must match, and whether case matters.
func (n *Node) compile(expression string) (err error) {
	// In the scripts without spaces, each character is a word of its own.
	const wordEdge = `(?:^|$|[^\pL\pN]|[\p{Han}\p{Hiragana}\p{Katakana}\p{Thai}])`
	if strings.Count(n.Value, "*") > MaxWildcards { // the parser checks the filter's total only after this
		return errWildcards
	}
	switch {
	case n.Kind == Words: // whole words, in any case
		expression = wordEdge + `(?i:` + expression + `)` + wordEdge
	case n.Is("error"): // any part, in any case
		expression = `(?is)` + expression
	case n.Kind == Comparison, n.isOnQueueOrBroker(), n.exact: // the whole value, and case matters
		expression = `(?s)^` + expression + `$`
	default: // the whole value, in any case
		expression = `(?is)^` + expression + `$`
	}
	n.pattern, err = regexp.Compile(strings.ToValidUTF8(expression, "\ufffd"))
	if err == nil && n.Is("queue", "place") {
		n.queuePattern = resolve.NewPattern(n.Value)
	}
	return err
}

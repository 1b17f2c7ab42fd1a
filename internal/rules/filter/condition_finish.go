package filter

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// These functions take a condition whose name and value have been read, and do what is special to its kind. The kinds
// are words ("no funds"), a field (queue:orders) and a comparison (body.qty>1).

// finishWords checks the words of a condition, and sets Phrase.
func (n *Node) finishWords() error {
	phrase := searchindex.Phrase(LiteralBackslashes.Replace(n.Value))
	switch {
	case len(phrase) == 0:
		return fmt.Errorf("%.60q has no letter or digit to search for", n.Value)
	case len(phrase) > MaxWords:
		return fmt.Errorf("a filter has at most %d words", MaxWords)
	case !n.Wild(): // words with wildcards are matched by their pattern instead
		n.Phrase = phrase
	}
	return nil
}

// finishField checks the name and the value of a field, and brings the value into its standard form.
func (n *Node) finishField(now time.Time) (err error) {
	switch {
	case n.Is("team"):
		// This is a valid field. It is not among fieldNames, so that team=x can compare a header or a body's field.
	case n.Is("state") && n.Value == "failed": // the store calls this state waiting
		n.Value = "waiting"
	case !n.Is(fieldNames...):
		return fmt.Errorf("a filter has no field %.60q: use %s, team, or NAME=VALUE for a header or a field of the body. %s", n.Name, strings.Join(fieldNames, ", "), quoteHint)
	case n.Is("since", "before"):
		n.Time, err = ParseTime(n.Value, now)
	case n.Is("number", "upto", "after"):
		const maxBits = 62 // well within an int64
		number, err := strconv.ParseUint(n.Value, 10, maxBits)
		if err != nil {
			return fmt.Errorf("%s takes the number of a message, not %.60q", n.Name, n.Value)
		}
		n.Value = strconv.FormatUint(number, 10)
	case n.Is("error") && n.Value == "":
		return fmt.Errorf("%s would match every message: give a text", n.Text)
	case n.Is("reason") && !isReason(n.Value):
		return fmt.Errorf("a reason is one of %s, dead_lettered, unreadable or other, not %.60q", broker.ReasonList(), n.Value)
	}
	return err
}

func isReason(value string) bool {
	return broker.Reason(value).Valid() || slices.Contains([]string{"dead_lettered", "unreadable", "other"}, value)
}

// ParseTime reads an age, or a date with or without a time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if at, ok := timetext.Time(text, now); ok {
		return at, nil
	}
	return time.Time{}, fmt.Errorf("%.60q is not a time: %swrite 90m, 3d, 2026-12-17 or 2026-12-17T03:00:00Z", text, timetext.Ambiguity(text))
}

// pathPiece matches a quoted name or an index in a path.
var pathPiece = regexp.MustCompile(inQuotes + `|\[(\d+|\*)?\]`)

// finishComparison checks a comparison, brings its path into the standard form, and reads its value as a number or a
// date.
func (n *Node) finishComparison() error {
	if n.source == "" && slices.Contains(fieldNames, n.Name) {
		return fmt.Errorf("%.60s can mean two things: write %s:VALUE or -%[2]s:VALUE for the message's own, or body.%[2]s or header.%[2]s", n.Text, n.Name)
	}
	n.Name = dottedPath(n.Name)
	if n.Name == "" || strings.Count(n.Name, ".") >= maxDepth {
		return fmt.Errorf("%.60s needs a path of 1 to %d names, as in body.customer.id=42", n.Text, maxDepth)
	}
	n.number = content.ParseNumber(n.Value)
	n.Time, n.isDate = n.asComparedDate(n.Value)
	if n.comparesOrder() && n.number == nil && !n.isDate {
		return fmt.Errorf("%.60s: %s needs a number or a date. %s", n.Text, n.operator, quoteHint)
	}
	return nil
}

// dottedPath removes the quotes and brackets from a path, so that lines[0]."unit price" becomes lines.0.unit price. It
// drops an empty [].
func dottedPath(path string) string {
	return pathPiece.ReplaceAllStringFunc(path, func(piece string) string {
		if name, err := strconv.Unquote(piece); err == nil {
			return name
		}
		// An index: [0] becomes .0, and [] becomes nothing.
		return strings.TrimSuffix("."+strings.Trim(piece, "[]"), ".")
	})
}

// comparesOrder reports whether the operator is one of < <= > >=.
func (n *Node) comparesOrder() bool { return strings.ContainsAny(n.operator, "<>") }

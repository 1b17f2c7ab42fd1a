package filter

import (
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fields"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// This file reads one condition of a filter. People paste ids, URLs and errors into a search, and those should count as
// plain words. But a filter also selects what is discarded, so anything that could be misread is refused, with a hint.

// Condition is a leaf of a filter: words, a field with its value, or a comparison.
type Condition struct {
	Name   string // of a field, or the path of a comparison
	Value  string // without quotes
	Time   time.Time
	Phrase []searchindex.Term // of words without wildcards

	// Negated is true under an odd number of negations. The more such a condition matches, the less its filter selects.
	Negated bool

	source, operator string // of a comparison: body, header, or empty for either
	number           *big.Rat
	pattern          *regexp.Regexp
	quoted, isDate   bool
	start, end       int // in the filter
}

// Wild reports whether the value has wildcards.
func (c *Condition) Wild() bool { return c.pattern != nil }

var (
	fieldNames = slices.Concat(
		strings.Fields("queue place broker group reason state number upto after since before id"),
		fields.Names(fields.Filter),
		[]string{"error", "replay"},
	)

	// singleValued are the fields of which a message has only one value, and which give no alternatives if repeated.
	singleValued = append(fields.Names(fields.Single), "id")
)

// LiteralBackslashes prepares a text in which a backslash is no escape. The tokenizer would read the \t of C:\temp as a
// tab, and find the word "emp".
var LiteralBackslashes = strings.NewReplacer(`\\`, " ", `\n`, " n", `\r`, " r", `\t`, " t")

const (
	inQuotes  = `"(?:[^"\\]|\\.)*"`
	pathRest  = `(?:[\pL\pN_.*$@/\[\]-]|` + inQuotes + `)*`
	operators = `!=|<>|<=|>=|==|=|<|>`
)

var (
	fieldStart      = regexp.MustCompile(`^([a-z]+):`)
	comparisonStart = regexp.MustCompile(`^((?:[\pL_$@]|` + inQuotes + `)` + pathRest + `)(` + operators + `|:| +(?:` + operators + `) +)`)
	sourcePrefix    = regexp.MustCompile(`^(body|headers?|\$)\.`)
	quotedValue     = regexp.MustCompile(`^[*?]*(?:` + inQuotes + `[*?]*)+`)
	valuePiece      = regexp.MustCompile(inQuotes + `|[*?]`)
	restOfTime      = regexp.MustCompile(`^(?i)(?: +(?:\d\d?:\d\d[^\s)]*|[+-]\d\d:?\d\d\b|(?:UTC|GMT|ago|[ap]m)\b|(?-i:[A-Z]{1,2}[SD]T|[CEW]ET)\b))*`)

	// People paste these, and mean no operator.
	pastedURL  = regexp.MustCompile(`^[<']?[A-Za-z][A-Za-z0-9+.:-]*://`)
	pastedText = regexp.MustCompile(`^(?:[\w/-]+==?(?:$|[\s)])|[\w.]+<[^\s<>=][^\s>]*>|[\w.]+->)`) // YQ==, List<String>, a->b
	goPointer  = regexp.MustCompile(`^\*[a-z]\w*\.[A-Z]\w*|\(\*\w+\)`)                             // *net.OpError, main.(*T).run
	wildWord   = regexp.MustCompile(`\*|\d\?+$`)

	// A search ignores punctuation, so it would misread the operators of other languages.
	foreignInWord  = regexp.MustCompile(`^'*[-!¬−–—]|^'*[\pL\pN_.$\[\]-]*([!<>~]=|<>|[≠≤≥]|:[!<>=]|!~|=+[^=]|<[^>]*$)|^'*([\pL\pN_.$\[\]-]*[\pL\pN\]])?>|^[=^]|\d\.\.\d|^\|$|\|\||&&|~\d?$`)
	foreignInValue = regexp.MustCompile(`^([-!¬−–—>=≠≤≥(\[~^']|<[^>]*$)|^[\w.*{-]+[,|]\S|(^|\.)#($|\.)|&&|^\d+\.\.\d`)
	mistypedField  = regexp.MustCompile(`^[+']*([A-Za-z]+):\S`)
)

// condition reads one condition, and checks it.
func (p *parser) condition() (*Node, error) {
	n := &Node{Kind: Words, Condition: Condition{start: p.at, Negated: p.negated}}
	p.readName(n)
	raw := p.readValue(n)
	n.end = p.at
	n.Text = p.text[n.start:p.at]
	if raw == "" {
		return nil, fmt.Errorf("%.60s has no value: write one after it, without a space. %s", n.Text, quoteHint)
	}
	if err := n.setValue(raw); err != nil {
		return nil, err
	}
	if n.Wild() {
		p.wildcards += strings.Count(n.Value, "*") + strings.Count(n.Value, "?")
	}
	if n.Kind != Field || n.Is("error") {
		p.searches++
	}
	switch {
	case p.wildcards > MaxWildcards:
		return nil, errWildcards
	case p.searches > MaxWords:
		return nil, fmt.Errorf("a filter has at most %d words and comparisons", MaxWords)
	case !n.quoted && n.Is("queue") && isListOfTopics(n.Value):
		return nil, fmt.Errorf("%.60s is a list or a pattern: for Kafka's topics, put it in double quotes, as in %s. For several queues, write queue:a OR queue:b",
			n.Text, `queue:"orders,payments/audit"`)
	case !n.quoted && n.hasForeignOperator():
		return nil, fmt.Errorf("%.60s has an operator that filters do not know: they have -a, a OR b, a*, field:a, and name=1 with = != < <= > >=. %s", n.Text, quoteHint)
	case n.Kind == Field:
		return n, n.finishField(p.now)
	case n.Kind == Comparison:
		return n, n.finishComparison()
	}
	return n, n.finishWords()
}

var errWildcards = fmt.Errorf("a filter has at most %d wildcards", MaxWildcards)

// readName reads what comes before the value of a field or a comparison, and sets the kind of n. Before words, it reads
// nothing.
func (p *parser) readName(n *Node) {
	rest := p.rest()
	if m := fieldStart.FindStringSubmatch(rest); m != nil {
		known := slices.Contains(fieldNames, m[1]) && m[1] != "error" && m[1] != "replay" // "error: no funds" is text
		if known || !endsPart(rest[len(m[0]):]) && !pastedURL.MatchString(rest) {
			n.Kind = Field
			n.Name = m[1]
			p.at = p.at + len(m[0])
		}
		return
	}
	m, prefix := comparisonStart.FindStringSubmatch(rest), sourcePrefix.FindString(rest)
	if m == nil || prefix == "" && (m[2] == ":" || pastedText.MatchString(rest)) {
		return
	}
	n.Kind = Comparison
	n.Name = m[1][len(prefix):]
	p.at = p.at + len(m[0])
	n.source = map[string]string{"body.": "body", "$.": "body", "header.": "header", "headers.": "header"}[prefix]
	n.operator = operatorSpellings.Replace(m[2])
}

var operatorSpellings = strings.NewReplacer(" ", "", "==", "=", ":", "=", "<>", "!=")

// readValue reads the value as it was typed, and notes in n whether it is in quotes.
func (p *parser) readValue(n *Node) string {
	rest, open := p.rest(), 0
	end := len(quotedValue.FindString(rest))
	n.quoted = end > 0
	if !n.quoted {
		end = strings.IndexFunc(rest, func(r rune) bool {
			switch r {
			case '(':
				open++
			case ')':
				open--
			}
			return open < 0 || unicode.IsSpace(r)
		})
		if end < 0 {
			end = len(rest)
		}
		if _, date := n.comparedDate(rest[:end]); date || n.Is("since", "before") {
			end += len(restOfTime.FindString(rest[end:]))
		}
	}
	p.at += end
	return rest[:end]
}

// comparedDate reads text as a date, if n is a comparison. A text that is also a number counts as a number.
func (n *Node) comparedDate(text string) (time.Time, bool) {
	if n.Kind != Comparison || content.ParseNumber(text) != nil {
		return time.Time{}, false
	}
	return timetext.AnyDate(text)
}

// setValue sets Value from the typed text, and compiles its pattern if it has wildcards.
func (n *Node) setValue(raw string) error {
	wrong := fmt.Errorf("the quotes of %.60s are wrong: close them, and write a backslash twice", raw)
	if !n.quoted {
		n.Value = raw
		if raw[0] == '"' {
			return wrong
		}
		return n.compile(n.globToRegexp(raw), n.hasWildcards())
	}
	var value, expression strings.Builder
	wild := false
	for _, piece := range valuePiece.FindAllString(raw, -1) {
		text, err := strconv.Unquote(piece)
		if len(piece) == 1 {
			text = piece
		} else if err != nil {
			return wrong
		}
		value.WriteString(text)
		if len(piece) == 1 || n.Is("queue", "place", "broker") {
			wild = wild || strings.ContainsAny(text, "*?")
			expression.WriteString(n.globToRegexp(text))
		} else {
			expression.WriteString(regexp.QuoteMeta(text))
		}
	}
	n.Value = value.String()
	return n.compile(expression.String(), wild)
}

// hasWildcards reports whether a value without quotes has a * or ? that is meant as a wildcard.
func (n *Node) hasWildcards() bool {
	switch {
	case n.Kind == Words:
		return !pastedURL.MatchString(n.Value) && wildWord.MatchString(goPointer.ReplaceAllString(n.Value, "x"))
	case n.Is("type"):
		return strings.ContainsAny(goPointer.ReplaceAllString(n.Value, "x"), "*?")
	}
	return strings.ContainsAny(n.Value, "*?")
}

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
func (n *Node) compile(expression string, wild bool) (err error) {
	const edge = `(?:^|$|[^\pL\pN]|[\p{Han}\p{Hiragana}\p{Katakana}\p{Thai}])`
	switch {
	case !wild:
		return nil
	case strings.Count(n.Value, "*") > MaxWildcards:
		return errWildcards
	case n.Kind == Words:
		expression = edge + `(?i:` + expression + `)` + edge
	case n.Is("error"):
		expression = `(?is)` + expression
	case n.Kind == Comparison, n.Is("queue", "place", "broker"):
		expression = `(?s)^` + expression + `$`
	default:
		expression = `(?is)^` + expression + `$`
	}
	n.pattern, err = regexp.Compile(strings.ToValidUTF8(expression, "\ufffd"))
	return err
}

// isListOfTopics recognises a Kafka queue whose group reads a list or a pattern of topics, such as a,b/group or
// ^a/group. Without quotes, such a name looks as if it had an operator.
func isListOfTopics(value string) bool {
	topics, _, hasGroup := strings.Cut(value, "/")
	return hasGroup && queuename.IsSeveralTopics(topics) && foreignInValue.MatchString(value)
}

func (n *Node) hasForeignOperator() bool {
	switch value := n.Value; {
	case pastedURL.MatchString(value), n.Is("group", "reason", "state", "number", "upto", "after", "since", "before"):
		return false
	case n.Kind == Words:
		m := mistypedField.FindStringSubmatch(value)
		return foreignInWord.MatchString(value) || m != nil && m[1] != "Error" && slices.Contains(fieldNames, strings.ToLower(m[1]))
	case n.Is("id"): // as in auth0|5f7c and -NxQ3
		return foreignInValue.MatchString(strings.ReplaceAll(strings.TrimLeft(value, "-"), "|", ""))
	default:
		return foreignInValue.MatchString(value) && (n.Kind == Field || content.ParseNumber(value) == nil)
	}
}

// finishWords checks the words of a condition, and sets Phrase.
func (n *Node) finishWords() error {
	phrase := searchindex.Phrase(LiteralBackslashes.Replace(n.Value))
	switch {
	case len(phrase) == 0:
		return fmt.Errorf("%.60q has no letter or digit to search for", n.Value)
	case len(phrase) > MaxWords:
		return fmt.Errorf("a filter has at most %d words", MaxWords)
	case !n.Wild():
		n.Phrase = phrase
	}
	return nil
}

// finishField checks the name and the value of a field, and brings the value into its standard form.
func (n *Node) finishField(now time.Time) (err error) {
	switch {
	case n.Is("team"): // it is not among fieldNames, so team=x stays a comparison
	case n.Is("state") && n.Value == "failed":
		n.Value = "waiting"
	case !n.Is(fieldNames...):
		return fmt.Errorf("a filter has no field %.60q: use %s, team, or NAME=VALUE for a header or a field of the body. %s", n.Name, strings.Join(fieldNames, ", "), quoteHint)
	case n.Is("since", "before"):
		n.Time, err = ParseTime(n.Value, now)
	case n.Is("number", "upto", "after"):
		number, err := strconv.ParseUint(n.Value, 10, 62)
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
	n.Name = pathPiece.ReplaceAllStringFunc(n.Name, func(piece string) string {
		if name, err := strconv.Unquote(piece); err == nil {
			return name
		}
		return strings.TrimSuffix("."+strings.Trim(piece, "[]"), ".")
	})
	if n.Name == "" || strings.Count(n.Name, ".") >= maxDepth {
		return fmt.Errorf("%.60s needs a path of 1 to %d names, as in body.customer.id=42", n.Text, maxDepth)
	}
	n.number = content.ParseNumber(n.Value)
	n.Time, n.isDate = n.comparedDate(n.Value)
	if n.comparesOrder() && n.number == nil && !n.isDate {
		return fmt.Errorf("%.60s: %s needs a number or a date. %s", n.Text, n.operator, quoteHint)
	}
	return nil
}

// comparesOrder reports whether the operator is one of < <= > >=.
func (n *Node) comparesOrder() bool { return strings.ContainsAny(n.operator, "<>") }

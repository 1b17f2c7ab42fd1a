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
	Name   string             // of a field, or the path of a comparison
	Value  string             // without quotes
	Time   time.Time          // Value as a time, for since:, before: and a comparison with a date
	Phrase []searchindex.Term // Value as terms of the search index, for words without wildcards

	// Negated is true under an odd number of negations. The more such a condition matches, the less its filter selects.
	Negated bool

	// These are set for a comparison.
	source   string   // "body", "header", or empty for either
	operator string   // one of = != < <= > >=
	number   *big.Rat // Value as a number, or nil
	isDate   bool     // Value is a date, which Time has

	pattern    *regexp.Regexp // nil unless Value has wildcards
	quoted     bool
	start, end int // offsets in the filter's text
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
	// fieldStart matches "queue:". comparisonStart matches a path and an operator, such as "body.qty>=" or "qty = ".
	fieldStart      = regexp.MustCompile(`^([a-z]+):`)
	comparisonStart = regexp.MustCompile(`^((?:[\pL_$@]|` + inQuotes + `)` + pathRest + `)(` + operators + `|:| +(?:` + operators + `) +)`)
	sourcePrefix    = regexp.MustCompile(`^(body|headers?|\$)\.`)

	// quotedValue matches quoted texts with wildcards around them, such as "New Y"*. valuePiece matches one of either.
	quotedValue = regexp.MustCompile(`^[*?]*(?:` + inQuotes + `[*?]*)+`)
	valuePiece  = regexp.MustCompile(inQuotes + `|[*?]`)

	// restOfTime matches the further words of a time, such as " 08:00 +01:00", " 3:00 pm CET" or " ago".
	restOfTime = regexp.MustCompile(`^(?i)(?: +(?:\d\d?:\d\d[^\s)]*|[+-]\d\d:?\d\d\b|(?:UTC|GMT|ago|[ap]m)\b|(?-i:[A-Z]{1,2}[SD]T|[CEW]ET)\b))*`)

	// People paste these, and mean no operator.
	pastedURL  = regexp.MustCompile(`^[<']?[A-Za-z][A-Za-z0-9+.:-]*://`)
	pastedText = regexp.MustCompile(`^(?:[\w/-]+==?(?:$|[\s)])|[\w.]+<[^\s<>=][^\s>]*>|[\w.]+->)`) // YQ==, List<String>, a->b
)

var (
	// goPointer matches a star that is no wildcard, as in *net.OpError or main.(*T).run.
	goPointer = regexp.MustCompile(`^\*[a-z]\w*\.[A-Z]\w*|\(\*\w+\)`)

	// wildWord matches a word with a wildcard. A question mark counts only at the end of a number, so "why?" has none.
	wildWord = regexp.MustCompile(`\*|\d\?+$`)
)

var (
	// foreignInWord matches an operator of another language in a word.
	foreignInWord = anyOf(
		`^'*[-!¬−–—]`, // a negation: --acme, –acme
		`^'*[\pL\pN_.$\[\]-]*([!<>~]=|<>|[≠≤≥]|:[!<>=]|!~|=+[^=]|<[^>]*$)`, // a comparison: size≥1, a.qty:>1
		`^'*([\pL\pN_.$\[\]-]*[\pL\pN\]])?>`,                               // a comparison with >
		`^[=^]`,
		`\d\.\.\d`,     // a range: 1..9
		`^\|$|\|\||&&`, // |, || and &&
		`~\d?$`,        // a fuzzy search: acme~
	)

	// foreignInValue matches one in the value of a field or a comparison.
	foreignInValue = anyOf(
		`^([-!¬−–—>=≠≤≥(\[~^']|<[^>]*$)`, // a leading operator or quote: queue:!a, release:>1.4, tenant='a'
		`^[\w.*{-]+[,|]\S`,               // a list: queue:a,b
		`(^|\.)#($|\.)`,                  // AMQP's wildcard: key:order.#
		`&&`,
		`^\d+\.\.\d`, // a range
	)

	// mistypedField matches a word that looks like a field, such as Queue:a.
	mistypedField = regexp.MustCompile(`^[+']*([A-Za-z]+):\S`)
)

func anyOf(expressions ...string) *regexp.Regexp {
	return regexp.MustCompile(strings.Join(expressions, "|"))
}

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
	if err := p.countTowardsLimits(n); err != nil {
		return nil, err
	}
	if err := n.refuseForeignSyntax(); err != nil {
		return nil, err
	}
	switch n.Kind {
	case Field:
		return n, n.finishField(p.now)
	case Comparison:
		return n, n.finishComparison()
	default:
		return n, n.finishWords()
	}
}

func (p *parser) countTowardsLimits(n *Node) error {
	if n.Wild() {
		p.wildcards += strings.Count(n.Value, "*") + strings.Count(n.Value, "?")
	}
	if n.Kind != Field || n.Is("error") {
		p.searches++
	}
	switch {
	case p.wildcards > MaxWildcards:
		return errWildcards
	case p.searches > MaxWords:
		return fmt.Errorf("a filter has at most %d words and comparisons", MaxWords)
	}
	return nil
}

var errWildcards = fmt.Errorf("a filter has at most %d wildcards", MaxWildcards)

// readName reads what comes before the value of a field or a comparison, and sets the kind of n. Before words, it reads
// nothing.
func (p *parser) readName(n *Node) {
	if match := fieldStart.FindStringSubmatch(p.rest()); match != nil {
		p.readFieldName(n, match[1])
	} else {
		p.readPathAndOperator(n)
	}
}

// readFieldName reads "name:", unless that is the start of a pasted text. An unknown name before a value counts as a
// field, and so is refused later.
func (p *parser) readFieldName(n *Node, name string) {
	rest := p.rest()
	afterColon := rest[len(name)+1:]
	mayBeginText := name == "error" || name == "replay" // as in "error: no funds"
	isAlwaysField := slices.Contains(fieldNames, name) && !mayBeginText
	hasValue := !endsPart(afterColon) && !pastedURL.MatchString(rest)
	if isAlwaysField || hasValue {
		n.Kind = Field
		n.Name = name
		p.at += len(name) + 1
	}
}

// readPathAndOperator reads the start of a comparison, such as "body.qty>", if there is one.
func (p *parser) readPathAndOperator(n *Node) {
	rest := p.rest()
	match := comparisonStart.FindStringSubmatch(rest)
	if match == nil {
		return
	}
	whole, path, operator := match[0], match[1], match[2]

	// A path that begins with "body." or "header." is certainly meant as one. Without that, it may be pasted text.
	prefix := sourcePrefix.FindString(rest)
	if prefix == "" && (operator == ":" || pastedText.MatchString(rest)) {
		return
	}
	n.Kind = Comparison
	n.Name = path[len(prefix):]
	n.source = sourceOfPrefix[prefix]
	n.operator = operatorSpellings.Replace(operator)
	p.at += len(whole)
}

var sourceOfPrefix = map[string]string{"body.": "body", "$.": "body", "header.": "header", "headers.": "header"}

var operatorSpellings = strings.NewReplacer(" ", "", "==", "=", ":", "=", "<>", "!=")

// readValue reads the value as it was typed, and notes in n whether it is in quotes.
func (p *parser) readValue(n *Node) string {
	rest := p.rest()
	end := len(quotedValue.FindString(rest))
	n.quoted = end > 0
	if !n.quoted {
		end = endOfPlainValue(rest)
		if _, isDate := n.comparedDate(rest[:end]); isDate || n.Is("since", "before") { // a time may have spaces
			end += len(restOfTime.FindString(rest[end:]))
		}
	}
	p.at += end
	return rest[:end]
}

// endOfPlainValue returns the offset of the first space, or of a ) that the value has not opened, or else the end.
func endOfPlainValue(text string) int {
	open := 0
	for i, r := range text {
		switch r {
		case '(':
			open++
		case ')':
			open--
		}
		if open < 0 || unicode.IsSpace(r) {
			return i
		}
	}
	return len(text)
}

// comparedDate reads text as a date, if n is a comparison. A text that is also a number counts as a number.
func (n *Node) comparedDate(text string) (date time.Time, isDate bool) {
	if n.Kind != Comparison || content.ParseNumber(text) != nil {
		return time.Time{}, false
	}
	return timetext.AnyDate(text)
}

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
		if isWildcard || n.isOnName() { // in the name of a queue or broker, quotes do not turn wildcards off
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
		return !pastedURL.MatchString(n.Value) && wildWord.MatchString(withoutGoPointers(n.Value))
	case n.Is("type"):
		return strings.ContainsAny(withoutGoPointers(n.Value), "*?")
	}
	return strings.ContainsAny(n.Value, "*?")
}

func withoutGoPointers(text string) string { return goPointer.ReplaceAllString(text, "x") }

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
	if strings.Count(n.Value, "*") > MaxWildcards {
		return errWildcards
	}
	switch {
	case n.Kind == Words: // whole words, in any case
		expression = wordEdge + `(?i:` + expression + `)` + wordEdge
	case n.Is("error"): // any part, in any case
		expression = `(?is)` + expression
	case n.Kind == Comparison, n.isOnName(): // the whole value, and case matters
		expression = `(?s)^` + expression + `$`
	default: // the whole value, in any case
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
	value := n.Value
	hasOwnSyntax := n.Is("group", "reason", "state", "number", "upto", "after", "since", "before")
	switch {
	case pastedURL.MatchString(value), hasOwnSyntax:
		return false
	case n.Kind == Words:
		return foreignInWord.MatchString(value) || isMistypedField(value)
	case n.Is("id"): // ids may have these characters, as auth0|5f7c and -NxQ3 do
		return foreignInValue.MatchString(strings.ReplaceAll(strings.TrimLeft(value, "-"), "|", ""))
	case n.Kind == Comparison && content.ParseNumber(value) != nil: // a minus is the number's sign
		return false
	}
	return foreignInValue.MatchString(value)
}

// isMistypedField reports whether a word would be a condition on a known field if it were spelt right. "Error:" does
// not count.
func isMistypedField(word string) bool {
	match := mistypedField.FindStringSubmatch(word)
	return match != nil && match[1] != "Error" && slices.Contains(fieldNames, strings.ToLower(match[1]))
}

// refuseForeignSyntax returns an error if a value without quotes seems to have an operator of another language.
func (n *Node) refuseForeignSyntax() error {
	switch {
	case n.quoted:
		return nil
	case n.Is("queue") && isListOfTopics(n.Value):
		return fmt.Errorf("%.60s is a list or a pattern: for Kafka's topics, put it in double quotes, as in %s. For several queues, write queue:a OR queue:b",
			n.Text, `queue:"orders,payments/audit"`)
	case n.hasForeignOperator():
		return fmt.Errorf("%.60s has an operator that filters do not know: they have -a, a OR b, a*, field:a, and name=1 with = != < <= > >=. %s", n.Text, quoteHint)
	}
	return nil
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
	case n.Is("team"): // valid, though it is not among fieldNames: that would make the comparison team=x ambiguous
	case n.Is("state") && n.Value == "failed": // the store calls this state waiting
		n.Value = "waiting"
	case !n.Is(fieldNames...):
		return fmt.Errorf("a filter has no field %.60q: use %s, team, or NAME=VALUE for a header or a field of the body. %s", n.Name, strings.Join(fieldNames, ", "), quoteHint)
	case n.Is("since", "before"):
		n.Time, err = ParseTime(n.Value, now)
	case n.Is("number", "upto", "after"):
		const maxBits = 62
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
	n.Time, n.isDate = n.comparedDate(n.Value)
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
		return strings.TrimSuffix("."+strings.Trim(piece, "[]"), ".")
	})
}

// comparesOrder reports whether the operator is one of < <= > >=.
func (n *Node) comparesOrder() bool { return strings.ContainsAny(n.operator, "<>") }

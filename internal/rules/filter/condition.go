package filter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fields"
)

// This file reads one condition of a filter. People paste ids, URLs and errors into a search, and those should count as
// plain words. But a filter also selects what is discarded, so anything that could be misread is refused, with a hint.

var (
	// fieldNames are the fields of a filter, except for team.
	//
	// If you repeat queue, place, broker, team, group, reason, state or number, a message needs to match only one of
	// the values. The fields broker, team, state, number, upto and after need a failure store. `team:` selects the
	// queues that a team owns.
	fieldNames = slices.Concat(
		[]string{
			// The queue whose consumer has failed. It takes wildcards, which also match the name that its service uses.
			"queue",
			// The failure queue from which the store took the message.
			"place",
			// The broker's name in serve's file.
			"broker",
			// The id of a group, or at least four characters of it.
			"group",
			// Why it was parked, or else dead_lettered, `unreadable` or `other`.
			"reason",
			// Its state in the store, or `all`. The default is `failed`, which is another name for `waiting`.
			"state",
			// The number that the store has given it.
			"number",
			// All numbers up to this one.
			"upto",
			// All numbers above this one.
			"after",
			// It failed at this time or later: `90m`, `3d` or `2026-12-17 08:00`, in UTC.
			"since",
			// It failed before this time.
			"before",
			// A whole id. One of 16 characters or more is also found by its first eight.
			"id",
		},
		fields.Names(fields.Filter),
		[]string{
			// Any part of the error or its cause, ignoring case.
			"error",
			// The id of the replay after which it came back.
			"replay",
		},
	)

	// singleValued are the fields of which a message has only one value. Unlike queue:a queue:b, a repeat of such a field
	// does not mean "either".
	singleValued = append(fields.Names(fields.Single), "id")
)

const (
	// These are pieces of regular expressions. pathRest matches a path such as lines[0].qty after its first character.
	inQuotes  = `"(?:[^"\\]|\\.)*"`
	pathRest  = `(?:[\pL\pN_.*$@/\[\]-]|` + inQuotes + `)*`
	operators = `!=|<>|<=|>=|==|=|<|>`
)

var (
	// fieldStart matches "queue:". comparisonStart matches a path and an operator, such as "body.qty>=" or "qty = ".
	fieldStart      = regexp.MustCompile(`^([a-z]+):`)
	comparisonStart = regexp.MustCompile(`^((?:[\pL_$@]|` + inQuotes + `)` + pathRest + `)(` + operators + `|:=|:| +(?:` + operators + `) +)`)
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
	var err error
	switch n.Kind {
	case Field:
		err = n.finishField(p.now)
	case Comparison:
		err = n.finishComparison()
	default:
		err = n.finishWords()
	}
	if err == nil && n.exact {
		err = n.finishExact()
	}
	return n, err
}

func (p *parser) countTowardsLimits(n *Node) error {
	if n.Wild() {
		p.wildcards += strings.Count(n.Value, "*") + strings.Count(n.Value, "?")
	}
	if n.Kind != Field || n.Is("error") { // it searches a message's content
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
		n.exact = strings.HasPrefix(rest[len(name):], exactOperator)
		p.at += len(name) + 1
		if n.exact {
			p.at++ // the =
		}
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
	if prefix == "" && (operator[0] == ':' || pastedText.MatchString(rest)) {
		return
	}
	n.Kind = Comparison
	n.Name = path[len(prefix):]
	n.source = sourceOfPrefix[prefix]
	n.operator = operatorSpellings.Replace(operator)
	n.exact = operator == exactOperator
	p.at += len(whole)
}

var sourceOfPrefix = map[string]string{"body.": "body", "$.": "body", "header.": "header", "headers.": "header"}

var operatorSpellings = strings.NewReplacer(" ", "", "==", "=", ":=", "=", ":", "=", "<>", "!=")

// readValue reads the value as it was typed, and notes in n whether it is in quotes.
func (p *parser) readValue(n *Node) string {
	rest := p.rest()
	end := len(quotedValue.FindString(rest))
	n.quoted = end > 0
	if !n.quoted {
		end = endOfPlainValue(rest)
		if _, isDate := n.asComparedDate(rest[:end]); isDate || n.Is("since", "before") { // a time may have spaces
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

// asComparedDate reads text as a date, if n is a comparison. A text that is also a number counts as a number.
func (n *Node) asComparedDate(text string) (date time.Time, isDate bool) {
	if n.Kind != Comparison || n.exact || content.ParseNumber(text) != nil {
		return time.Time{}, false
	}
	return timetext.AnyDate(text)
}

// Package filter is the language that selects messages, on a broker and in the failure store. See docs/reference/filters.md.
//
// OR binds more tightly than a space. So a filter is a list of parts that must all match, and a part that is added to
// its text holds for every alternative.
package filter

import (
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Kind says what a [Node] is.
type Kind int

// The kinds. The first three have children, and the others are conditions.
const (
	All Kind = iota
	Any
	Not
	Words
	Field
	Comparison
)

// Node is a filter, or a part of one.
type Node struct {
	Kind     Kind
	Children []*Node
	Text     string // as it was typed, with its parentheses
	Condition

	merged []*Node // the children of All, with the values of a repeated field as one Any
}

// The limits of a filter.
const (
	MaxBytes     = 64 << 10
	MaxWildcards = 64
	MaxWords     = 64
	maxDepth     = 32
)

type parser struct {
	text                    string
	at                      int
	now                     time.Time
	depth, wildcards, reads int
	negated                 bool // what comes next is under an odd number of negations
}

// Parse reads a filter. The result is of the kind [All], and its children are the parts. Ages count back from now.
func Parse(text string, now time.Time) (*Node, error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("a filter has at most %d bytes", MaxBytes)
	}
	p := &parser{text: text, now: now}
	root, err := p.all()
	if err != nil {
		return nil, err
	}
	if p.rest() != "" {
		return nil, errors.New("a ) closes nothing. " + quoteHint)
	}
	for _, part := range root.Children {
		for c := range part.Conditions() {
			if c.Is("state") && !part.Only("state") || c.Is("upto", "after") && c != part {
				return nil, fmt.Errorf("%.60s holds for the whole filter: write it as a part of its own", c.Text)
			}
		}
	}
	return root, nil
}

const quoteHint = "To search for this text, put it in double quotes"

func (p *parser) rest() string { return p.text[p.at:] }

func (p *parser) skipSpace() {
	p.at = len(p.text) - len(strings.TrimLeftFunc(p.rest(), unicode.IsSpace))
}

// keyword takes word if it comes next.
func (p *parser) keyword(word string) bool {
	after, ok := strings.CutPrefix(strings.TrimLeftFunc(p.rest(), unicode.IsSpace), word)
	ok = ok && (endsPart(after) || after[0] == '(')
	if ok {
		p.at = len(p.text) - len(after)
	}
	return ok
}

func endsPart(rest string) bool {
	return rest == "" || rest[0] == ')' || strings.TrimLeftFunc(rest, unicode.IsSpace) != rest
}

func (p *parser) all() (*Node, error) {
	n, afterOr := &Node{Kind: All}, false
	for p.skipSpace(); !endsPart(p.rest()); p.skipSpace() {
		and := len(n.Children) > 0 && p.keyword("AND")
		part, or, err := p.alternatives()
		if err != nil {
			return nil, err
		}
		if and && (or || afterOr) { // SQL and search engines disagree
			return nil, errors.New("AND beside OR needs parentheses: write (a AND b) OR c, or a AND (b OR c)")
		}
		n.Children = append(n.Children, part)
		afterOr = or
	}
	return n, n.mergeRepeated()
}

func (n *Node) mergeRepeated() error {
	seen := map[string]*Node{}
	for i, c := range n.Children {
		switch first := seen[c.Name]; {
		case n.hasSmallKeyword(i):
			return fmt.Errorf("write %s in capitals. %s", strings.ToUpper(c.Text), quoteHint)
		case c.Is("queue", "place", "broker", "team", "group", "reason", "state", "number"):
			if first != nil {
				first.Children = append(first.Children, c)
				continue
			}
			seen[c.Name] = &Node{Kind: Any, Children: []*Node{c}}
			c = seen[c.Name]
		case c.Is(singleValued...) && !c.quoted && !c.Wild():
			if first != nil && !strings.EqualFold(first.Value, c.Value) {
				return fmt.Errorf("a message must match every part: for either value, write %.60s OR %.60s", first.Text, c.Text)
			}
			seen[c.Name] = c
		}
		n.merged = append(n.merged, c)
	}
	return nil
}

// hasSmallKeyword notices "not qty=1", which would select the opposite. Among words, "not" is a word.
func (n *Node) hasSmallKeyword(i int) bool {
	return slices.Contains([]string{"or", "and", "not"}, n.Children[i].Text) && i+1 < len(n.Children) && n.Children[i+1].Kind == Comparison
}

func (p *parser) alternatives() (n *Node, several bool, err error) {
	p.skipSpace()
	start, n := p.at, &Node{Kind: Any}
	for more := true; more; more = p.keyword("OR") {
		child, err := p.operand()
		if err != nil {
			return nil, false, err
		}
		n.Children = append(n.Children, child)
	}
	n.Text = p.text[start:p.at]
	if len(n.Children) == 1 {
		return n.Children[0], false, nil
	}
	return n, true, nil
}

var (
	negationSign   = regexp.MustCompile(`^[-!][^-!=\s]`)
	negativeNumber = regexp.MustCompile(`^-[\d.]+($|[\s)])`)
)

func (p *parser) operand() (n *Node, err error) {
	p.skipSpace()
	start := p.at
	p.depth++
	switch rest := p.rest(); {
	case p.depth > maxDepth:
		err = fmt.Errorf("a filter is nested at most %d deep", maxDepth)
	case endsPart(rest), p.keyword("OR"), p.keyword("AND"):
		err = errors.New("a condition is missing beside OR, AND or NOT. " + quoteHint)
	case negativeNumber.MatchString(rest):
		err = fmt.Errorf("%.60s may be a negative number: to leave a number out, write NOT before it. %s", strings.Fields(rest)[0], quoteHint)
	case negationSign.MatchString(rest), p.keyword("NOT"):
		p.at = max(p.at, start+1)
		p.negated = !p.negated
		n, err = p.operand()
		p.negated = !p.negated
		n = &Node{Kind: Not, Children: []*Node{n}}
	case rest[0] == '(':
		n, err = p.parentheses()
	default:
		n, err = p.condition()
	}
	p.depth--
	if err != nil {
		return nil, err
	}
	n.Text = p.text[start:p.at]
	return n, nil
}

func (p *parser) parentheses() (*Node, error) {
	p.at++
	n, err := p.all()
	if err != nil {
		return nil, err
	}
	if p.rest() == "" || len(n.Children) == 0 || !endsPart(p.rest()[1:]) {
		return nil, errors.New("a ( needs a condition, then a ) and a space. " + quoteHint)
	}
	p.at++
	if len(n.Children) == 1 {
		return n.Children[0], nil
	}
	return n, nil
}

// Conditions yields the conditions in n, in the order of the text.
func (n *Node) Conditions() iter.Seq[*Node] {
	return func(yield func(*Node) bool) { n.Contains(func(c *Node) bool { return !yield(c) }) }
}

// Contains reports whether is holds for a condition in n.
func (n *Node) Contains(is func(*Node) bool) bool {
	if n.Kind >= Words {
		return is(n)
	}
	return slices.ContainsFunc(n.Children, func(c *Node) bool { return c.Contains(is) })
}

// Is reports whether n is a condition on one of the fields.
func (n *Node) Is(fields ...string) bool { return n.Kind == Field && slices.Contains(fields, n.Name) }

// Only reports whether all conditions in n are on these fields.
func (n *Node) Only(fields ...string) bool {
	return !n.Contains(func(c *Node) bool { return !c.Is(fields...) })
}

// Values returns the values of field:a or field:a OR field:b, and nil for anything else.
func (n *Node) Values(field string) (all []string) {
	if n.Is(field) {
		return []string{n.Value}
	}
	for _, c := range n.Children {
		values := c.Values(field)
		if n.Kind != Any || values == nil {
			return nil
		}
		all = append(all, values...)
	}
	return all
}

// Package filter is the language that selects failed messages, on a broker and in the failure store. A filter such as
//
//	queue:orders since:2h "no funds" -header.tenant=acme (INV-10* OR body.qty>1)
//
// has conditions of three kinds: words, fields and comparisons. See docs/reference/filters.md. Start with [Parse] and
// [Node], and then [Node.Eval] and [Message]. write.go builds and rewrites the text of filters.
//
// OR binds more tightly than a space. So a filter is a list of parts that must all match, and a part that is appended
// to its text narrows every alternative.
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
	All        Kind = iota // a b, or a AND b
	Any                    // a OR b
	Not                    // -a, or NOT a
	Words                  // bank, or "no funds"
	Field                  // queue:orders
	Comparison             // body.qty>1
)

// Node is a filter, or a part of one.
type Node struct {
	Kind      Kind
	Children  []*Node
	Text      string // as it was typed, with its parentheses
	Condition        // zero unless Kind is Words, Field or Comparison

	// merged is what a node of the kind All evaluates: its Children, with a repeated field such as queue:a queue:b
	// turned into one Any.
	merged []*Node
}

// The limits of a filter.
const (
	MaxBytes     = 64 << 10
	MaxWildcards = 64
	MaxWords     = 64
	maxDepth     = 32
)

// parser reads a filter by recursive descent:
//
//	all           alternatives, separated by spaces or AND
//	alternatives  operands, separated by OR
//	operand       a negated operand, all in parentheses, or a condition
type parser struct {
	text                       string
	at                         int
	now                        time.Time
	depth, wildcards, searches int
	negated                    bool // what comes next is under an odd number of negations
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

// takeKeyword skips word if it comes next, and reports whether it did.
func (p *parser) takeKeyword(word string) bool {
	after, ok := strings.CutPrefix(strings.TrimLeftFunc(p.rest(), unicode.IsSpace), word)
	ok = ok && (endsPart(after) || after[0] == '(')
	if ok {
		p.at = len(p.text) - len(after)
	}
	return ok
}

// endsPart reports whether rest is empty, or begins with a space or a closing parenthesis.
func endsPart(rest string) bool {
	return rest == "" || rest[0] == ')' || strings.TrimLeftFunc(rest, unicode.IsSpace) != rest
}

// all reads parts up to the end of the text, or up to a closing parenthesis.
func (p *parser) all() (*Node, error) {
	n, afterOr := &Node{Kind: All}, false
	for p.skipSpace(); !endsPart(p.rest()); p.skipSpace() {
		and := len(n.Children) > 0 && p.takeKeyword("AND")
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

// mergeRepeated fills in n.merged. Some fields may be repeated to give alternatives, as in queue:a queue:b. It refuses
// two values for another field of which a message has only one, as in id:a id:b, since that could match nothing.
func (n *Node) mergeRepeated() error {
	seen := map[string]*Node{}
	for i, c := range n.Children {
		switch first := seen[c.Name]; {
		case n.isLowerCaseKeyword(i):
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

// isLowerCaseKeyword reports whether child i is "or", "and" or "not" before a comparison. Read as a word, the "not" of
// "not qty=1" would select the opposite of what was meant. Before other words, it is just a word.
func (n *Node) isLowerCaseKeyword(i int) bool {
	return slices.Contains([]string{"or", "and", "not"}, n.Children[i].Text) && i+1 < len(n.Children) && n.Children[i+1].Kind == Comparison
}

// alternatives reads one operand, or several with OR between them.
func (p *parser) alternatives() (n *Node, several bool, err error) {
	p.skipSpace()
	start, n := p.at, &Node{Kind: Any}
	for more := true; more; more = p.takeKeyword("OR") {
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

// operand reads one operand, and records its text.
func (p *parser) operand() (n *Node, err error) {
	p.skipSpace()
	start := p.at
	p.depth++
	switch rest := p.rest(); {
	case p.depth > maxDepth:
		err = fmt.Errorf("a filter is nested at most %d deep", maxDepth)
	case endsPart(rest), p.takeKeyword("OR"), p.takeKeyword("AND"):
		err = errors.New("a condition is missing beside OR, AND or NOT. " + quoteHint)
	case negativeNumber.MatchString(rest):
		err = fmt.Errorf("%.60s may be a negative number: to leave a number out, write NOT before it. %s", strings.Fields(rest)[0], quoteHint)
	case negationSign.MatchString(rest), p.takeKeyword("NOT"):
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
	return func(yield func(*Node) bool) {
		n.Contains(func(c *Node) bool { return !yield(c) }) // Contains stops at the first true
	}
}

// Contains reports whether some condition in n satisfies match.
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

// Values returns the values if n has the form field:a, or field:a OR field:b. For anything else, it returns nil.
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

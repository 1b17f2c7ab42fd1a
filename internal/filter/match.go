package filter

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/redact"
	"github.com/holdfast-mq/holdfast/internal/searchindex"
	"github.com/holdfast-mq/holdfast/internal/timetext"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// Result says whether a message matches. The opposite of Unknown is Unknown, so that a negation does not select a
// message whose value is hidden or unreadable.
type Result int

// The results, in an order in which AND is the minimum and OR the maximum.
const (
	No Result = iota
	Unknown
	Yes
)

// If returns Yes or No.
func If(matches bool) Result {
	if matches {
		return Yes
	}
	return No
}

// Eval combines the results of the conditions.
func (n *Node) Eval(test func(*Node) Result) (r Result) {
	switch n.Kind {
	case Not:
		return Yes - n.Children[0].Eval(test)
	case All:
		r = Yes
		for i := 0; i < len(n.merged) && r != No; i++ {
			r = min(r, n.merged[i].Eval(test))
		}
	case Any:
		for i := 0; i < len(n.Children) && r != Yes; i++ {
			r = max(r, n.Children[i].Eval(test))
		}
	default:
		return test(n)
	}
	return r
}

// Message is what a filter sees of a message. Its functions are called only if a condition needs them.
type Message struct {
	Field    func(*Node) bool // all but since and before
	FailedAt time.Time
	Texts    func() []string // in which words are found

	// In Headers and Body, [redact.Mask] stands for anything hidden or unreadable.
	Headers, Body func() any
	Format        func(any) string // writes one of their values

	words [][]searchindex.Term
}

// Test is the argument for [Node.Eval].
func (m *Message) Test(c *Node) Result {
	switch {
	case c.Kind == Comparison:
		return m.compare(c)
	case c.Kind == Words && c.Wild():
		return If(slices.ContainsFunc(m.Texts(), func(text string) bool { return c.pattern.MatchString(unescaped(text)) }))
	case c.Kind == Words:
		return If(m.hasPhrase(c.Phrase))
	case !c.Is("since", "before"):
		return If(m.Field(c))
	case m.FailedAt.IsZero():
		return Unknown
	}
	return If(m.FailedAt.Before(c.Time) == c.Is("before"))
}

// Matches reports whether one of a field's values satisfies the condition.
func (n *Node) Matches(values ...string) bool {
	return slices.ContainsFunc(values, func(v string) bool {
		switch name := n.Is("queue", "place", "broker"); {
		case v == "" && !name:
			return false
		case n.Wild():
			return n.pattern.MatchString(v)
		case n.Is("error"):
			return strings.Contains(strings.ToLower(v), strings.ToLower(n.Value))
		default:
			return v == n.Value || !name && strings.EqualFold(v, n.Value)
		}
	})
}

var jsonEscapes = regexp.MustCompile(`(\\(u[0-9a-fA-F]{4}|[nrt/\\]))+`)

func unescaped(text string) string {
	return jsonEscapes.ReplaceAllStringFunc(text, func(escapes string) string {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &escapes) // the pattern takes only valid ones
		return escapes
	})
}

func (m *Message) hasPhrase(phrase []searchindex.Term) bool {
	if m.words == nil {
		for _, text := range m.Texts() {
			m.words = append(m.words, searchindex.Phrase(text))
		}
	}
	for _, words := range m.words {
		for ; len(words) >= len(phrase); words = words[1:] {
			if slices.Equal(words[:len(phrase)], phrase) {
				return true
			}
		}
	}
	return false
}

func (m *Message) compare(c *Node) Result {
	r, found := No, false
	visit := func(v any) {
		if found = true; v == redact.Mask {
			r = max(r, Unknown)
		} else if r != Yes {
			r = max(r, If(c.holds(v, m.Format)))
		}
	}
	if c.source != "body" {
		valuesAt(m.Headers(), "."+c.Name, visit)
	}
	if c.source != "header" && (!found || m.Body() != redact.Mask) { // a header answers for a body that cannot be read
		valuesAt(m.Body(), "."+c.Name, visit)
	}
	if c.source == "" && !found {
		eachTable(m.Body(), func(table any) { valuesAt(table, "."+c.Name, visit) })
	}
	if c.operator == "!=" && found {
		return Yes - r
	}
	return r
}

// valuesAt visits the values at a path, in which each name follows a dot. A list stands for its items.
func valuesAt(in any, path string, visit func(any)) {
	switch in := typed.Plain(in).(type) {
	case []any:
		for i, item := range in {
			rest, _ := cutName(path, strconv.Itoa(i))
			if _, nested := item.([]any); !nested || rest != path || !startsWithIndex.MatchString(path) {
				valuesAt(item, rest, visit)
			}
		}
	case map[string]any:
		if path == "" {
			visit(in)
		}
		for name, member := range in {
			if rest, ok := cutName(path, name); ok {
				valuesAt(member, rest, visit)
			}
		}
	default:
		if path == "" || in == redact.Mask {
			visit(in)
		}
	}
}

var startsWithIndex = regexp.MustCompile(`^\.\d+(\.|$)`)

// cutName removes the first name from a path, if it is this one or *. A name may contain dots.
func cutName(path, name string) (rest string, ok bool) {
	for _, name := range []string{name, "*"} {
		if end := len(name) + 1; end <= len(path) && strings.EqualFold(path[1:end], name) && (end == len(path) || path[end] == '.') {
			return path[end:], true
		}
	}
	return path, false
}

func eachTable(in any, visit func(any)) {
	switch in := in.(type) {
	case []any:
		for _, item := range in {
			eachTable(item, visit)
		}
	case map[string]any:
		visit(in)
		for _, member := range in {
			eachTable(member, visit)
		}
	}
}

// holds compares one value. It reads != as =.
func (n *Node) holds(v any, format func(any) string) bool {
	text, isText := "null", false
	switch v.(type) {
	case nil:
	case map[string]any:
		return n.Wild() && n.Value == "*"
	case string, []byte:
		text, isText = format(v), true
	default:
		text = format(v)
	}
	switch {
	case n.Wild():
		return n.pattern.MatchString(text)
	case !n.orders() && text == n.Value:
		return true
	case !n.orders() && isText: // the postcode 01234 is not 1234
		return false
	}
	order, ok := n.orderOf(text)
	return ok && strings.IndexByte(n.operator, "<=>"[order+1]) >= 0
}

func (n *Node) orderOf(text string) (order int, ok bool) {
	if !n.Time.IsZero() {
		at, ok := timetext.Date(text)
		return at.Compare(n.Time), ok
	}
	if number := parseNumber(text); number != nil && n.number != nil {
		return number.Cmp(n.number), true
	}
	return 0, false
}

package filter

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// This file evaluates a comparison, such as body.qty>1. A path can lead to several values, as in a list. Where a value
// is hidden from the user or cannot be read, the result may be [Unknown]. Start with [Message.compare].

// compare evaluates a comparison. One value that satisfies it is enough. But != needs some value, and none that is
// equal.
func (m *Message) compare(c *Node) Result {
	var found, anyMatches bool // != is evaluated as =, and inverted at the end
	var valueErr error
	lookupErr := m.eachCompared(c, func(v *content.Value) {
		found = true
		if !anyMatches {
			var err error
			anyMatches, err = c.satisfiedBy(v)
			valueErr = cmp.Or(valueErr, err)
		}
	})
	if errors.Is(valueErr, content.ErrField) { // a field is unreadable; the body's problem may say why
		valueErr = cmp.Or(m.Body().Problem, valueErr)
	}
	if err := cmp.Or(lookupErr, valueErr); err != nil && !anyMatches {
		return m.noteUnknown(err)
	}
	if c.operator == "!=" {
		return If(found && !anyMatches)
	}
	return If(anyMatches)
}

var errHidden = errors.New("the compared value is hidden")

// eachCompared visits the values that a comparison's path leads to. It returns an error if it finds none, but the body
// may have some that cannot be read.
//
// A path without "body." or "header." is looked up in the headers and at the top of the body. If neither has it, it is
// looked up at every depth.
func (m *Message) eachCompared(c *Node, visit func(*content.Value)) error {
	isBarePath := c.source == ""
	var found, unreadable bool
	visitReadable := func(v *content.Value) {
		if v.Kind == content.Unreadable && isBarePath { // a header, or a field at another depth, may still answer
			unreadable = true
			return
		}
		found = true
		visit(v)
	}
	if c.source != "body" {
		treeOf(m.Headers(), m.Format).At(c.Name, visitReadable)
	}
	if c.source == "header" {
		return nil
	}
	tree, bodyErr := m.bodyTree()
	followPathFrom := func(v *content.Value) {
		// A path may leave out the root element of XML, and At then starts within that element. A bare path must not
		// do so here, because the search at every depth gets there later.
		skipsXMLRoot := isBarePath && v.StartOf(c.Name) != v
		if !skipsXMLRoot {
			v.At(c.Name, visitReadable)
		}
	}
	followPathFrom(tree)
	if isBarePath && !found {
		tree.Walk(func(v *content.Value) {
			mayHaveMembers := v.Kind == content.Object || v.Kind == content.Unreadable || v.Branch != "" // as in an Avro union
			if mayHaveMembers {
				followPathFrom(v)
			}
		})
	}
	switch {
	case found:
		return nil
	case unreadable:
		return cmp.Or(bodyErr, content.ErrField)
	}
	return bodyErr
}

// bodyTree parses the body, at most once. If the whole body is hidden, it returns an error.
func (m *Message) bodyTree() (*content.Value, error) {
	if m.tree == nil {
		m.tree = sync.OnceValues(func() (*content.Value, error) {
			if body := m.Body(); string(body.Text) == content.Mask {
				return nil, cmp.Or(body.Problem, errHidden)
			}
			return m.Body().Tree()
		})
	}
	return m.tree()
}

// treeOf returns headers as a tree. format writes a single value.
func treeOf(headers any, format func(any) string) *content.Value {
	v := &content.Value{Kind: content.List}
	switch in := typed.Plain(headers).(type) {
	case nil:
		return &content.Value{Kind: content.Null, Text: "null"}
	case string, []byte:
		return &content.Value{Kind: content.String, Text: format(in)}
	case []any:
		for _, item := range in {
			v.Children = append(v.Children, treeOf(item, format))
		}
	case map[string]any:
		v.Kind = content.Object
		for name, value := range in {
			member := treeOf(value, format)
			member.Name = name
			v.Children = append(v.Children, member)
		}
	default: // such as a number, a boolean or a time
		return &content.Value{Kind: content.Number, Text: format(in)}
	}
	return v
}

// satisfiedBy compares one value, or says why it cannot. It reads != as =.
func (n *Node) satisfiedBy(v *content.Value) (bool, error) {
	switch scalar := v.Scalar(); {
	case v.Kind == content.Unreadable:
		return false, content.ErrField
	case scalar != nil && scalar.Hidden():
		return false, errHidden
	case scalar != nil:
		return n.satisfiedByScalar(scalar), nil
	}
	// v is an object or a list, which can only be compared with * or null.
	switch {
	case n.Wild() && n.Value == "*": // asks only whether the field is set
		return true, nil
	case n.Value == "null", strings.HasSuffix(n.Name, "*"): // a path that ends in * names no object in particular
		return false, nil
	}
	return false, content.ErrObject
}

var (
	// plainDecimal has no leading zero: the postcode 01234 is not 1234.
	plainDecimal = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?$`)
	isoDate      = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)
)

// satisfiedByScalar is [Node.satisfiedBy] for a single value.
func (n *Node) satisfiedByScalar(v *content.Value) bool {
	// A value such as a date or an enum may have a number behind it, in Encoded. If the condition has a number, it is
	// compared with that one.
	text := v.Text
	hasNumberBehind := v.Kind == content.String && v.Encoded != ""
	if hasNumberBehind && n.number != nil && text != n.Value {
		text = v.Encoded
	}
	if n.Wild() {
		return v.Kind != content.Null && n.pattern.MatchString(text)
	}
	if !n.comparesOrder() {
		equalsEncoded := v.Encoded != "" && v.Encoded == n.Value
		if text == n.Value || equalsEncoded {
			return true
		}
		if !n.mayEqualByValue(v) {
			return false
		}
	}
	order, ok := n.orderOf(text)

	// Turn the order (-1, 0 or 1) into its sign. An operator accepts each sign that it contains, as <= does < and =.
	sign := "<=>"[order+1]
	return ok && strings.IndexByte(n.operator, sign) >= 0
}

// mayEqualByValue reports whether v may be equal although its text differs, as 99.50 and 99.5 are.
func (n *Node) mayEqualByValue(v *content.Value) bool {
	if v.Kind == content.Number || isoDate.MatchString(v.Text) {
		return true
	}
	// A text of XML has no type, and may be meant as a number.
	return v.Kind == content.Untyped && plainDecimal.MatchString(v.Text) && plainDecimal.MatchString(n.Value)
}

// orderOf compares text with the condition's date or number. ok is false if the two are not of the same type.
func (n *Node) orderOf(text string) (order int, ok bool) {
	if n.isDate {
		at, ok := timetext.AnyDate(text)
		return at.Compare(n.Time), ok
	}
	if number := content.ParseNumber(text); number != nil && n.number != nil {
		return number.Cmp(n.number), true
	}
	return 0, false
}

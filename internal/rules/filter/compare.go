package filter

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// This file evaluates a comparison, such as body.qty>1. A path can lead to several values, as in a list. Where a value
// is hidden from the user or cannot be read, the result may be [Unknown]. Start with [Message.compare].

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
	default:
		return &content.Value{Kind: content.Number, Text: format(in)}
	}
	return v
}

var errHidden = errors.New("the compared value is hidden")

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

// eachCompared visits the values that a comparison's path leads to. It returns an error if it finds none, but the body
// may have some that cannot be read.
//
// A path without "body." or "header." is looked up in the headers and at the top of the body. If neither has it, it is
// looked up at every depth.
func (m *Message) eachCompared(c *Node, visit func(*content.Value)) error {
	var found, unreadable bool
	each := func(v *content.Value) {
		if v.Kind == content.Unreadable && c.source == "" { // a header, or a field at any depth, answers for it
			unreadable = true
			return
		}
		found = true
		visit(v)
	}
	if c.source != "body" {
		treeOf(m.Headers(), m.Format).At(c.Name, each)
	}
	if c.source == "header" {
		return nil
	}
	tree, err := m.bodyTree()
	lookIn := func(v *content.Value) {
		if c.source == "body" || v.StartOf(c.Name) == v { // a bare name reaches the root element of XML with the other depths
			v.At(c.Name, each)
		}
	}
	lookIn(tree)
	if c.source == "" && !found {
		tree.Walk(func(v *content.Value) {
			if v.Kind == content.Object || v.Kind == content.Unreadable || v.Branch != "" {
				lookIn(v)
			}
		})
	}
	switch {
	case found:
		return nil
	case unreadable:
		return cmp.Or(err, content.ErrField)
	}
	return err
}

// compare evaluates a comparison. One value that satisfies it is enough. But != needs some value, and none that is
// equal.
func (m *Message) compare(c *Node) Result {
	var found, holds bool
	var doubt error
	missing := m.eachCompared(c, func(v *content.Value) {
		found = true
		if !holds {
			var err error
			holds, err = c.satisfiedBy(v)
			doubt = cmp.Or(doubt, err)
		}
	})
	if errors.Is(doubt, content.ErrField) {
		doubt = cmp.Or(m.Body().Problem, doubt)
	}
	if err := cmp.Or(missing, doubt); err != nil && !holds {
		return m.noteUnknown(err)
	}
	return If(found && holds != (c.operator == "!="))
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
	case n.Wild() && n.Value == "*":
		return true, nil
	case n.Value == "null", strings.HasSuffix(n.Name, "*"):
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
	text := v.Text
	if v.Kind == content.String && v.Encoded != "" && n.number != nil && text != n.Value {
		text = v.Encoded
	}
	switch {
	case n.Wild():
		return v.Kind != content.Null && n.pattern.MatchString(text)
	case n.comparesOrder():
	case text == n.Value, v.Encoded != "" && v.Encoded == n.Value:
		return true
	case !n.mayEqualByValue(v):
		return false
	}
	order, ok := n.orderOf(text)
	return ok && strings.IndexByte(n.operator, "<=>"[order+1]) >= 0
}

// mayEqualByValue reports whether v may be equal although its text differs, as 99.50 and 99.5 are.
func (n *Node) mayEqualByValue(v *content.Value) bool {
	return v.Kind == content.Number || isoDate.MatchString(v.Text) ||
		v.Kind == content.Untyped && plainDecimal.MatchString(v.Text) && plainDecimal.MatchString(n.Value)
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

// Compared returns the values that the comparisons in a filter see, for a preview: body.tenant is "south".
func (m *Message) Compared(root *Node) string {
	const mostFields, mostItems = 6, 3
	var fields []string
	for c := range root.Conditions() {
		if c.Kind != Comparison || len(fields) == mostFields {
			continue
		}
		var items []string
		err := m.eachCompared(c, func(v *content.Value) {
			if len(items) < mostItems {
				items = append(items, previewText(v))
			} else {
				items = append(items[:mostItems], "…")
			}
		})
		if err != nil {
			items = append(items, "unreadable")
		}
		field := strings.TrimPrefix(c.source+"."+c.Name, ".") + " is " + cmp.Or(strings.Join(items, ", "), "missing")
		if !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return strings.Join(fields, "; ")
}

func previewText(v *content.Value) string {
	const mostBytes = 60
	v = v.Scalar()
	switch {
	case v == nil:
		return "an object"
	case v.Kind == content.Unreadable:
		return "unreadable"
	case v.Hidden():
		return "hidden"
	case len(v.Text) > mostBytes:
		return strconv.Quote(broker.CutText(v.Text, mostBytes) + "…")
	case v.Kind == content.String, v.Kind == content.Untyped:
		return strconv.Quote(v.Text)
	}
	return v.Text
}

package filter

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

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
				items = append(items[:mostItems], "…") // one ellipsis, however many more there are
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

package redact

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// treeRedactor masks the hidden values in the tree of a binary format, such as protobuf or Avro. The JSON of such a
// body would not do, because a rule may use names that only the tree has, such as a protobuf field's JSON name.
type treeRedactor struct {
	Rules
	hidden []string        // the rules or other reasons that have hidden something
	values []content.Value // copies of the values from before they were masked
}

// redactTree masks tree in place.
func (r Rules) redactTree(tree *content.Value) *treeRedactor {
	w := &treeRedactor{Rules: r}
	w.value(tree, nil)
	slices.Sort(w.hidden)
	w.hidden = slices.Compact(w.hidden)
	return w
}

func (w *treeRedactor) value(v *content.Value, path []string) {
	var rule string
	if v.Branch != "" { // the type that an Avro union has taken, which a rule may name too
		path, rule = w.enterOrHide(path, v.Branch)
	}
	switch {
	case rule != "":
		w.mask(v, rule)
	case len(w.fields) > 0 && (v.Unnamed || v.Kind == content.Unreadable):
		// A field that the schema does not name, or that could not be decoded, may be or contain a hidden field.
		w.mask(v, "a field that could not be read")
	case v.Kind == content.String && (w.quotesHidden(v.Text) || w.quotesHidden(v.Encoded)):
		w.mask(v, reasonQuotesField)
	default:
		w.children(v, path)
	}
}

func (w *treeRedactor) children(v *content.Value, path []string) {
	for _, child := range v.Children {
		if v.Kind == content.List {
			w.value(child, path)
		} else if inner, rule := w.enterMember(path, child); rule != "" {
			w.mask(child, rule)
		} else {
			w.value(child, inner)
		}
		if v.Own != nil && child.Hidden() { // Own, such as a Money's amount, would give the hidden member away
			v.Own.Hide()
		}
	}
}

// enterMember is [Rules.enterOrHide] for all names of a protobuf field, one after another, so that a rule may use any
// of them.
func (w *treeRedactor) enterMember(path []string, member *content.Value) (inner []string, rule string) {
	inner, rule = w.enterOrHide(path, member.Name)
	for _, name := range member.OtherNames() {
		if rule == "" {
			inner, rule = w.enterOrHide(inner, name)
		}
	}
	return inner, rule
}

func (w *treeRedactor) mask(v *content.Value, rule string) {
	w.hidden = append(w.hidden, rule)
	w.values = append(w.values, *v)
	v.Hide()
}

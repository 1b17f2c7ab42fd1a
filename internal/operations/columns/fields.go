// Package columns finds the fields that tell messages apart, and the values that they have in common.
// Fields are named as in a filter: body.customer.id, header.tenant, type.
package columns

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

const (
	maxChosen     = 12
	maxNameBytes  = 200
	maxShownBytes = 120
)

// Unread stands for the values of a message that was too large to read for a list.
const Unread = "(not read)"

// Row holds the values of one message by field. It is nil if the message was not read.
type Row = map[string]string

// Check refuses a name that no field can have.
func Check(name string) error {
	kind, rest, _ := strings.Cut(name, ".")
	if slices.Contains(properties, name) || (kind == "body" || kind == "header") && rest != "" && len(name) <= maxNameBytes {
		return nil
	}
	return fmt.Errorf("there is no field %.60q: write body.PATH, header.NAME or one of %s", name, strings.Join(properties, ", "))
}

// Parse reads lists of fields, separated by commas.
func Parse(lists ...string) (names []string, err error) {
	for name := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		name = strings.TrimSpace(name)
		if name == "" || slices.Contains(names, name) {
			continue
		}
		if err := Check(name); err != nil {
			return nil, err
		}
		names = append(names, name)
		if len(names) > maxChosen {
			return nil, fmt.Errorf("choose at most %d columns", maxChosen)
		}
	}
	return names, nil
}

// aliasPrefix marks a second name of a field, such as body.tenant.string. It can be chosen, but is never offered.
const aliasPrefix = "alias:"

// Flatten returns the fields of a decoded body. The items of a list share one name, and their values are joined.
func Flatten(tree *content.Value) Row {
	values, row := map[string][]string{}, Row{}
	if tree != nil {
		collect(values, "body", aliases{"body", "body"}, tree)
	}
	for name, all := range values {
		row[name] = strings.Join(all, ", ")
	}
	return row
}

// aliases differ only where a protobuf field has the option json_name.
type aliases [2]string

func (a aliases) enter(names ...string) aliases {
	return aliases{a[0] + "." + names[0], a[1] + "." + names[len(names)-1]}
}

func (a aliases) enterMember(v *content.Value) aliases {
	return a.enter(append([]string{cmp.Or(v.JSONName(), v.Name)}, v.OtherNames()...)...)
}

func collect(values map[string][]string, name string, alias aliases, v *content.Value) {
	if len(name) > maxNameBytes {
		return
	}
	if v.UnionType() != "" {
		alias = alias.enter(v.UnionType())
	}
	if v.Scalar() != nil || v.Kind == content.List && len(v.Children) == 0 {
		values[name] = append(values[name], v.String())
		for _, other := range slices.Compact([]string{alias[0], alias[1]}) {
			if other != name {
				values[aliasPrefix+other] = append(values[aliasPrefix+other], v.String())
			}
		}
	}
	for _, child := range v.Children {
		switch step := "." + child.Name; {
		case v.Kind == content.List:
			collect(values, name, alias, child)
		case child == v.Own:
			values[aliasPrefix+name+step] = append(values[aliasPrefix+name+step], child.Text)
		case child == v.XMLRoot():
			collect(values, name+step, alias, child)
		default:
			collect(values, name+step, alias.enterMember(child), child)
		}
	}
}

// Value looks up a field. One within a hidden value is hidden, too. The case of its name does not matter.
func Value(row Row, name string) (value string, found bool) {
	if value, found = row[name]; found {
		return value, true
	}
	name = strings.ReplaceAll(name, `"`, "")
	for _, name := range []string{name, aliasPrefix + name} {
		if key, found := findKey(row, name); found {
			return row[key], true
		}
	}
	for i := range len(name) {
		if outer := row[name[:i]]; name[i] == '.' && !Visible(outer) {
			return outer, true
		}
	}
	if path, ok := strings.CutPrefix(name, "body."); ok {
		return valueAt(row["body"], strings.Split(path, "."))
	}
	return "", false
}

func findKey[V any](values map[string]V, name string) (best string, found bool) {
	for key := range values {
		if strings.EqualFold(key, name) && (!found || key < best) {
			best = key
			found = true
		}
	}
	return best, found
}

// valueAt finds what Flatten has no name for: a whole object, or a position in a list.
func valueAt(body string, path []string) (string, bool) {
	var node any
	decoder := json.NewDecoder(strings.NewReader(body))
	decoder.UseNumber()
	if decoder.Decode(&node) != nil {
		return "", false
	}
	for _, step := range path {
		object, _ := node.(map[string]any)
		list, _ := node.([]any)
		if key, found := findKey(object, step); found {
			node = object[key]
		} else if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(list) {
			node = list[i]
		} else {
			return "", false
		}
	}
	if text, ok := node.(string); ok {
		return text, true
	}
	text, err := json.Marshal(node)
	return string(text), err == nil
}

// Visible reports whether a value is the message's own, and not a placeholder.
func Visible(value string) bool {
	return value != Unread && !strings.HasPrefix(value, redact.Mask)
}

// Cell returns a field as a list shows it. It is empty if the message lacks the field.
func Cell(row Row, name string) string {
	if row == nil {
		return Unread
	}
	if value, found := Value(row, name); found {
		return display(value)
	}
	return ""
}

func display(value string) string {
	switch {
	case value == "":
		return `""`
	case len(value) > maxShownBytes:
		return broker.CutText(value, maxShownBytes) + "…"
	}
	return value
}

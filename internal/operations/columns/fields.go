// Package columns finds the fields that tell messages apart, and the values that they have in common.
// Fields are named as in a filter: body.customer.id, header.tenant, type.
//
// [Read] turns a message into a [Row]. [Differing] picks the columns of a list from many rows, and [Compare] says what
// those share.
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
	maxChosen     = 12 // columns that a person may choose
	maxNameBytes  = 200
	maxShownBytes = 120 // of a value in a cell
)

// Unread is shown in place of a value that was not read, for example because the body is too large for a list.
const Unread = "(not read)"

// Row holds the values of one message by field. It is nil if the message was not read.
type Row = map[string]string

// Check refuses a name that no field can have.
func Check(name string) error {
	kind, rest, _ := strings.Cut(name, ".")
	isInBodyOrHeader := kind == "body" || kind == "header"
	isPath := isInBodyOrHeader && rest != "" && len(name) <= maxNameBytes
	if slices.Contains(properties, name) || isPath {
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

// aliasPrefix begins the key under which a row has a field a second time, by another name. Examples are
// body.tenant.string for an Avro union, a protobuf field's JSON name, and an XML path without its root. A person can
// choose such a name, but it is never offered.
const aliasPrefix = "alias:"

// flatten returns the fields of a decoded body. The items of a list share one name, and their values are joined.
func flatten(tree *content.Value) Row {
	values, row := map[string][]string{}, Row{}
	if tree != nil {
		collectValues(values, "body", aliasPaths{"body", "body"}, tree)
	}
	for name, all := range values {
		row[name] = strings.Join(all, ", ")
	}
	return row
}

// aliasPaths are the two other names of the value that [collectValues] has reached. The first uses the usual JSON names
// of protobuf fields. The second differs from it only where a field has the option json_name.
type aliasPaths [2]string

// enter extends the first path by the first of names, and the second path by the last.
func (a aliasPaths) enter(names ...string) aliasPaths {
	return aliasPaths{a[0] + "." + names[0], a[1] + "." + names[len(names)-1]}
}

func (a aliasPaths) enterMember(v *content.Value) aliasPaths {
	return a.enter(append([]string{cmp.Or(v.JSONName(), v.Name)}, v.OtherNames()...)...)
}

// collectValues adds v and everything within it to values, under its name and under each alias that differs from that.
func collectValues(values map[string][]string, name string, alias aliasPaths, v *content.Value) {
	if len(name) > maxNameBytes {
		return
	}
	if v.UnionType() != "" {
		alias = alias.enter(v.UnionType())
	}
	isEmptyList := v.Kind == content.List && len(v.Children) == 0
	if v.Scalar() != nil || isEmptyList {
		values[name] = append(values[name], v.String())
		for _, other := range slices.Compact([]string{alias[0], alias[1]}) {
			if other != name {
				values[aliasPrefix+other] = append(values[aliasPrefix+other], v.String())
			}
		}
	}
	for _, child := range v.Children {
		switch step := "." + child.Name; {
		case v.Kind == content.List: // its items share the list's name
			collectValues(values, name, alias, child)
		case child == v.Own:
			// v counts as this single value, such as the text of an XML element with attributes. It was added above
			// under v's name, so the child's name is only an alias.
			values[aliasPrefix+name+step] = append(values[aliasPrefix+name+step], child.Text)
		case child == v.XMLRoot(): // the aliases leave the root element out
			collectValues(values, name+step, alias, child)
		default:
			collectValues(values, name+step, alias.enterMember(child), child)
		}
	}
}

// Value looks up a field by any of its names, in upper or lower case. For a field within a hidden or unread value, it
// returns that value's placeholder.
func Value(row Row, name string) (value string, found bool) {
	if value, found = row[name]; found {
		return value, true
	}
	name = strings.ReplaceAll(name, `"`, "") // a filter may quote the steps of a path
	for _, candidate := range []string{name, aliasPrefix + name} {
		if key, found := findKey(row, candidate); found {
			return row[key], true
		}
	}
	for i := range len(name) { // try the enclosing fields: body, body.customer, …
		if outer := row[name[:i]]; name[i] == '.' && !Visible(outer) {
			return outer, true
		}
	}
	if path, ok := strings.CutPrefix(name, "body."); ok {
		return valueAt(row["body"], strings.Split(path, "."))
	}
	return "", false
}

// findKey returns the key that equals name apart from case. If there are several, it returns the smallest.
func findKey[V any](values map[string]V, name string) (best string, found bool) {
	for key := range values {
		isBetter := !found || key < best
		if strings.EqualFold(key, name) && isBetter {
			best = key
			found = true
		}
	}
	return best, found
}

// valueAt looks up a path in a JSON body. It finds what [flatten] has no name for: a whole object, or a position in a
// list.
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

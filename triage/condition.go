package triage

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// Condition selects messages by a value inside them: a header, or a field of the JSON
// body.
type Condition struct {
	// Path leads to the value, such as customer.id, lines.0.price (the first item of a
	// list) or lines.*.price (any item). It also finds names that contain dots.
	Path  string
	Value Glob
}

// A condition has no operator but =. These patterns recognise the operators and paths of other languages, so that
// ParseCondition can refuse them. Otherwise qty!=1 would silently look for a field named "qty!".
//
// operatorInPath matches paths such as -qty, qty!, $.lines and lines[0]. operatorInValue matches values such as =1, >1
// and "a OR b".
var (
	operatorInPath  = regexp.MustCompile(`^([-!\s]|\$?\.|(?i:not) )|[!<>~^$:\s]$|\[(\d*|\*)\]`)
	operatorInValue = regexp.MustCompile(`^([=!>]|~[^/]|<[^>]*$)| (OR|AND|\|\||&&) `)
)

// ParseCondition reads PATH=GLOB. It refuses other operators, such as != and >=. A path in
// double quotes may contain their characters, and in a value ? matches them.
func ParseCondition(s string) (Condition, error) {
	path, value, ok := strings.Cut(s, "=")
	if !ok || path == "" {
		return Condition{}, fmt.Errorf("triage: %q names no value: write it as name=value, where * in the value is any run of characters", s)
	}
	unquoted, err := strconv.Unquote(path)
	isQuoted := err == nil
	pathHasOperator := !isQuoted && operatorInPath.MatchString(path)
	if pathHasOperator || operatorInValue.MatchString(value) {
		return Condition{}, fmt.Errorf("triage: %q: only name=value is supported, with no other operator, and with names such as lines.0.sku. "+
			"To match such characters, put the name in double quotes, or write ? for one of them in the value", s)
	}
	if isQuoted {
		path = unquoted
	}
	glob, err := ParseGlob(value)
	return Condition{path, glob}, err
}

// match reports whether the condition holds in a table of headers, or in a decoded body (a *content.Value).
func (c Condition) match(container any) bool {
	if body, ok := container.(*content.Value); ok {
		container = body.StartOf(c.Path) // a path may leave out the root element of XML
	}
	return anyValueAt(container, c.Path, c.matchValue)
}

// matchValue compares the condition's pattern with the value of one header, or with one value of a body.
func (c Condition) matchValue(value any) bool {
	v, inBody := value.(*content.Value)
	switch {
	case !inBody:
		return c.Value.Match(textOf(value))
	case v.Kind == content.Unreadable:
		return false
	case v.Kind == content.Null:
		return c.Value.String() == ""
	default:
		// Encoded is another text for the same value, such as the number behind a date or an enum.
		equalsEncoded := v.Encoded != "" && v.Encoded == c.Value.String()
		return c.Value.Match(v.String()) || equalsEncoded
	}
}

// matchAll reports whether all conditions hold.
func matchAll(all []Condition, container any) bool {
	for _, c := range all {
		if !c.match(container) {
			return false
		}
	}
	return true
}

// anyValueAt reports whether any value at path satisfies match.
func anyValueAt(container any, path string, match func(any) bool) bool {
	byName := members(container)
	// A name may contain dots. So try each dot as the end of the first name, and then the whole path as one name.
	for end := range len(path) {
		if path[end] != '.' {
			continue
		}
		for _, v := range membersNamed(byName, path[:end]) {
			if anyValueAt(v, path[end+1:], match) {
				return true
			}
		}
	}
	return slices.ContainsFunc(membersNamed(byName, path), match)
}

// members returns the values of a table by name, or those of a list by index.
func members(in any) map[string]any {
	switch in := typed.Plain(in).(type) {
	case *content.Value:
		return bodyMembers(in)
	case map[string]any:
		return in
	case []any:
		byIndex := make(map[string]any, len(in))
		for i, v := range in {
			byIndex[strconv.Itoa(i)] = v
		}
		return byIndex
	default:
		return nil
	}
}

// bodyMembers returns the members of a body's value under each name that a path may use for them.
func bodyMembers(v *content.Value) map[string]any {
	if v == nil {
		return nil
	}
	byName := map[string]any{}
	if name := v.UnionType(); name != "" { // a path may name the type that an Avro union has taken
		inner := *v
		inner.Branch = "" // the same value, but no longer as a union
		byName[name] = &inner
	}
	for i, child := range v.Children {
		if v.Kind == content.List {
			byName[strconv.Itoa(i)] = child
		} else {
			byName[child.Name] = child
		}
		for _, name := range child.OtherNames() { // the JSON names of a protobuf field
			if byName[name] == nil {
				byName[name] = child
			}
		}
	}
	return byName
}

func membersNamed(byName map[string]any, name string) []any {
	if name == "*" {
		return slices.Collect(maps.Values(byName))
	}
	if v, ok := byName[name]; ok {
		return []any{v}
	}
	return nil
}

// matchBody reports whether all conditions hold in the body of m. The result is Unknown, with the cause, if they do not
// hold in what could be read, and a part of the body could not be read.
func matchBody(fields []Condition, m *broker.Message) (filter.Result, error) {
	body := content.Decode(m)
	tree, readErr := body.Tree()
	if matchAll(fields, tree) {
		return filter.Yes, nil
	}
	for _, c := range fields { // find out whether a condition has met an unreadable value
		tree.At(c.Path, func(v *content.Value) {
			if v.Kind == content.Unreadable {
				readErr = cmp.Or(readErr, content.ErrField)
			}
		})
	}
	if body.Form() != "" {
		// The body was decoded, as by unpacking the payload of an envelope. Also try it as it was sent, where that
		// payload is one text.
		asSent, _ := content.Body{Text: content.WithoutBOM(m.Body)}.Tree()
		if matchAll(fields, asSent) {
			return filter.Yes, nil
		}
	}
	if readErr != nil {
		return filter.Unknown, readErr
	}
	return filter.No, nil
}

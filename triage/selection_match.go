package triage

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// matcher is a selection as the filter for which it is shorthand. Only ids are not part of that: they may be positions.
type matcher struct {
	names     filterNames
	selection Selection
	parts     []*filter.Node
	values    []valueCondition

	exact bool // for a removal
}

// valueCondition is a part of a selection that its filter reads more freely: that ignores case, enters lists, and
// compares numbers by value.
type valueCondition struct {
	parts   []*filter.Node
	exactly func(*broker.Stored) (filter.Result, error)
}

// verdict is what a matcher says of one message.
type verdict struct {
	selected bool
	inexact  bool  // it is left out only because the matcher is exact
	doubt    error // it is left out only because a value could not be read
}

func (s Selection) compile(now time.Time, exact bool) *matcher {
	x := &matcher{selection: s, exact: exact}
	if len(s.Reasons) > 0 {
		x.parts = append(x.parts, anyOf("reason", s.Reasons...))
	}
	if len(s.Groups) > 0 {
		x.parts = append(x.parts, anyOf("group", s.Groups...))
	}
	if s.OlderThan != 0 {
		x.parts = append(x.parts, timeCondition("before", now.Add(-s.OlderThan)))
	}
	if s.NewerThan != 0 {
		x.parts = append(x.parts, timeCondition("since", now.Add(-s.NewerThan)))
	}
	if s.Filter.root != nil {
		x.parts = append(x.parts, s.Filter.root)
	}
	x.values = s.valueConditions(now)
	return x
}

func (s Selection) valueConditions(now time.Time) (all []valueCondition) {
	if len(s.Keys) > 0 {
		keys := &filter.Node{Kind: filter.Any}
		for _, key := range s.Keys {
			keys.Children = append(keys.Children, globCondition("key", key, now))
		}
		all = append(all, valueCondition{[]*filter.Node{keys}, s.hasExactKey})
	}
	if s.Error != "" {
		all = append(all, valueCondition{[]*filter.Node{anyOf("error", s.Error)}, s.hasExactError})
	}
	if len(s.Headers) > 0 {
		all = append(all, valueCondition{comparisons("header.", s.Headers, now), s.hasExactHeaders})
	}
	if len(s.Fields) > 0 {
		all = append(all, valueCondition{comparisons("body.", s.Fields, now), s.hasExactFields})
	}
	return all
}

func anyOf[T ~string](field string, values ...T) *filter.Node {
	n := &filter.Node{Kind: filter.Any}
	for _, v := range values {
		n.Children = append(n.Children, &filter.Node{Kind: filter.Field, Condition: filter.Condition{Name: field, Value: string(v)}})
	}
	return n
}

func timeCondition(field string, at time.Time) *filter.Node {
	return &filter.Node{Kind: filter.Field, Condition: filter.Condition{Name: field, Time: at}}
}

func comparisons(source string, all []Condition, now time.Time) (parts []*filter.Node) {
	for _, c := range all {
		parts = append(parts, globCondition(source+c.Path, c.Value, now))
	}
	return parts
}

// globCondition selects nothing beyond the limits of a filter, so that only the exact rule is left.
func globCondition(field string, g Glob, now time.Time) *filter.Node {
	n, err := filter.Parse(filter.Glob(field, g.String()), now)
	if err != nil || g.re == nil {
		return &filter.Node{Kind: filter.Any}
	}
	return n
}

func (x *matcher) match(m *broker.Stored) verdict {
	if !x.selection.hasIDs(m) {
		return verdict{}
	}
	if len(x.parts)+len(x.values) == 0 {
		return verdict{selected: true}
	}
	seen := filterView(m, x.names)
	byFilter := filter.EvalAll(x.parts, seen.Test)
	exactly := byFilter
	doubt := seen.Doubt
	for i := 0; i < len(x.values) && byFilter != filter.No; i++ {
		result, cause := x.values[i].exactly(m)
		exactly = min(exactly, result)
		doubt = cmp.Or(doubt, cause)
		if result != filter.Yes {
			byFilter = min(byFilter, max(result, filter.EvalAll(x.values[i].parts, seen.Test)))
		}
	}
	result := byFilter
	if x.exact {
		result = exactly
	}
	v := verdict{selected: result == filter.Yes}
	v.inexact = !v.selected && byFilter == filter.Yes
	if result == filter.Unknown {
		v.doubt = cmp.Or(doubt, seen.Doubt)
	}
	return v
}

func (s Selection) hasIDs(m *broker.Stored) bool {
	named := len(s.IDs) == 0 || slices.ContainsFunc(s.IDs, func(id string) bool { return matchByID(m, id) != noMatch })
	return named && (len(s.ReplayIDs) == 0 || slices.Contains(s.ReplayIDs, ReplayID(m)))
}

func (s Selection) hasExactKey(m *broker.Stored) (filter.Result, error) {
	_, ok := matchAny(s.Keys, Origin(m).Key)
	return filter.If(ok), nil
}

func (s Selection) hasExactError(m *broker.Stored) (filter.Result, error) {
	f := libraryRecord(m)
	text := f.Error + "\n" + f.Cause
	if m.Capture != nil {
		text += "\n" + m.Capture.Error + "\n" + m.Capture.Cause
	}
	return filter.If(strings.Contains(strings.ToLower(text), strings.ToLower(s.Error))), nil
}

func (s Selection) hasExactHeaders(m *broker.Stored) (filter.Result, error) {
	return filter.If(matchAll(s.Headers, dlqformat.DecodedHeaders(m.Message.Headers, m.Message.Body))), nil
}

func (s Selection) hasExactFields(m *broker.Stored) (filter.Result, error) {
	return matchBody(s.Fields, m.Message)
}

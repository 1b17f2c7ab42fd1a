package triage

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// A [Selection] is matched by translating its fields to conditions of the filter language. Filters match loosely: they
// ignore case, look into lists, and compare numbers by value. A removal must not take more than it did in earlier
// releases, so four of the fields also keep an exact rule. A matcher works out both results, so that it can report the
// messages which a removal has left out only for that reason.

// matcher is a compiled [Selection].
type matcher struct {
	names      filterNames
	selection  Selection        // for its ids, which no filter can express, because they may be positions
	conditions []*filter.Node   // the conditions that have only one reading
	values     []valueCondition // those with a loose and an exact reading

	exact bool // only exact matches are selected, as for a removal
}

// valueCondition is one of the fields Keys, Error, Headers and Fields of a selection, in both of its readings.
type valueCondition struct {
	loosely []*filter.Node // the loose reading: all must match
	exactly func(*broker.Stored, *filter.Message) filter.Result
}

// matchResult is what a matcher says of one message.
type matchResult struct {
	selected       bool
	inexact        bool  // it is left out only because the matcher is exact
	uncheckedCause error // it is left out only because a value could not be read
}

func (s Selection) compile(now time.Time, exact bool) *matcher {
	compiled := &matcher{selection: s, exact: exact}
	if len(s.Reasons) > 0 {
		compiled.conditions = append(compiled.conditions, anyOf("reason", s.Reasons...))
	}
	if len(s.Groups) > 0 {
		compiled.conditions = append(compiled.conditions, anyOf("group", s.Groups...))
	}
	if s.OlderThan != 0 {
		compiled.conditions = append(compiled.conditions, timeCondition("before", now.Add(-s.OlderThan)))
	}
	if s.NewerThan != 0 {
		compiled.conditions = append(compiled.conditions, timeCondition("since", now.Add(-s.NewerThan)))
	}
	if s.Filter.root != nil {
		compiled.conditions = append(compiled.conditions, s.Filter.root)
	}
	compiled.values = s.valueConditions(now)
	return compiled
}

func (s Selection) valueConditions(now time.Time) (all []valueCondition) {
	if len(s.Keys) > 0 {
		keys := &filter.Node{Kind: filter.Any}
		for _, key := range s.Keys {
			keys.Children = append(keys.Children, globCondition("key", key, now))
		}
		all = append(all, valueCondition{[]*filter.Node{keys}, s.matchKeyExactly})
	}
	if s.Error != "" {
		all = append(all, valueCondition{[]*filter.Node{anyOf("error", s.Error)}, s.matchErrorExactly})
	}
	if len(s.Headers) > 0 {
		headers := exactComparisons("header", s.Headers)
		exactly := func(_ *broker.Stored, view *filter.Message) filter.Result { return filter.EvalAll(headers, view.Test) }
		all = append(all, valueCondition{comparisons("header.", s.Headers, now), exactly})
	}
	if len(s.Fields) > 0 {
		fields := exactComparisons("body", s.Fields)
		exactly := func(_ *broker.Stored, view *filter.Message) filter.Result { return view.HasExactFields(fields...) }
		all = append(all, valueCondition{comparisons("body.", s.Fields, now), exactly})
	}
	return all
}

// anyOf returns the filter field:A OR field:B, and so on.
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

func comparisons(prefix string, all []Condition, now time.Time) (parts []*filter.Node) {
	for _, c := range all {
		parts = append(parts, globCondition(prefix+c.Path, c.Value, now))
	}
	return parts
}

func exactComparisons(source string, all []Condition) (parts []*filter.Node) {
	for _, c := range all {
		parts = append(parts, filter.ExactComparison(source, c.Path, c.Value.String()))
	}
	return parts
}

// globCondition returns the filter for a field that matches g. If the filter language cannot express g, the result
// matches nothing, so that only the exact rule is left.
func globCondition(field string, g Glob, now time.Time) *filter.Node {
	n, err := filter.Parse(filter.Glob(field, g.String()), now)
	if err != nil || g.re == nil {
		return &filter.Node{Kind: filter.Any} // an OR without alternatives
	}
	return n
}

func (compiled *matcher) match(m *broker.Stored) matchResult {
	if !compiled.selection.matchesIDs(m) {
		return matchResult{}
	}
	if len(compiled.conditions)+len(compiled.values) == 0 {
		return matchResult{selected: true}
	}
	// loosely and exactly are the results so far under each reading. Results are ordered No < Unknown < Yes, so min is
	// AND, and max is OR. view.Doubt says why a filter's result is Unknown.
	view := filterView(m, compiled.names)
	loosely := filter.EvalAll(compiled.conditions, view.Test)
	exactly := loosely
	for i := 0; i < len(compiled.values) && loosely != filter.No; i++ {
		result := compiled.values[i].exactly(m, view)
		exactly = min(exactly, result)
		if result != filter.Yes { // an exact match is also a loose one, so only now is the filter needed
			loosely = min(loosely, max(result, filter.EvalAll(compiled.values[i].loosely, view.Test)))
		}
	}
	result := loosely
	if compiled.exact {
		result = exactly
	}
	v := matchResult{selected: result == filter.Yes}
	v.inexact = !v.selected && loosely == filter.Yes
	if result == filter.Unknown {
		v.uncheckedCause = view.Doubt
	}
	return v
}

// matchesIDs reports whether m has one of s.IDs and one of s.ReplayIDs. An empty list accepts any message.
func (s Selection) matchesIDs(m *broker.Stored) bool {
	named := len(s.IDs) == 0 || slices.ContainsFunc(s.IDs, func(id string) bool { return matchByID(m, id) != noMatch })
	if !named {
		return false
	}
	return len(s.ReplayIDs) == 0 || slices.Contains(s.ReplayIDs, ReplayID(m))
}

func (s Selection) matchKeyExactly(m *broker.Stored, _ *filter.Message) filter.Result {
	_, ok := firstMatch(s.Keys, Origin(m).Key)
	return filter.If(ok)
}

func (s Selection) matchErrorExactly(m *broker.Stored, _ *filter.Message) filter.Result {
	record := libraryRecord(m)
	text := record.Error + "\n" + record.Cause
	if m.Capture != nil {
		text += "\n" + m.Capture.Error + "\n" + m.Capture.Cause
	}
	return filter.If(strings.Contains(strings.ToLower(text), strings.ToLower(s.Error)))
}

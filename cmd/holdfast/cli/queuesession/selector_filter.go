package queuesession

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Messages can be selected in two ways: with flags such as --group, or with a filter such as 'group:5b0c body.qty>1'.
// The failure store understands only filters. This file finds a filter among the operands, and turns flags into one.

// SplitOperands takes the filter out of the operands, and adds it to s. The filter is the first operand that looks like
// one, and all after it. With --filter, all operands are queues, so that a queue can have any name.
func (s *Selector) SplitOperands(operands []string) (queues []string, err error) {
	queues = operands
	if i := filterStart(operands); i >= 0 && len(s.filters) == 0 {
		queues = operands[:i]
		s.filters = operands[i:]
	}
	text := failures.Filter(strings.Join(s.filters, " "))
	if len(s.filters) > 0 && len(text.Parts()) == 0 {
		return nil, cmdutil.Usagef("--filter is empty")
	}
	// Two conditions on one of these fields mean either, so joining the flag to the filter would select more, not less.
	repeatsReason := len(s.reasons) > 0 && text.Has("reason")
	repeatsGroup := len(s.groups) > 0 && (text.Has("group") || strings.Contains(string(text), "group:="))
	if repeatsReason || repeatsGroup {
		return nil, cmdutil.Usagef("name groups and reasons either in the filter or with flags")
	}
	_, err = text.States() // This call reports a mistake in the filter.
	return queues, err
}

// filterStart returns the index of the first operand that looks like a filter, or -1. A leading dash negates a filter,
// but in the first operand it is taken for part of a queue's name.
func filterStart(operands []string) int {
	for i, operand := range operands {
		if i == 0 {
			operand = strings.TrimLeft(operand, "-")
		}
		if filter.IsOperand(operand) {
			return i
		}
	}
	return -1
}

// MessageNumbers returns the operands that may be numbers of stored messages: those without a sign or a leading zero.
func MessageNumbers(operands []string) (numbers []int64) {
	for _, operand := range operands {
		n, err := strconv.ParseInt(operand, 10, 64)
		if err == nil && operand[0] >= '1' { // '+', '-' and '0' all sort before '1'.
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// storeFilter joins the filter, the other flags and the numbers into one filter for the failure store.
func (s *Selector) storeFilter(numbers []int64) (failures.Filter, error) {
	flags := *s
	flags.filters = nil // Selection parses for a broker, and would refuse the fields that only a store has.
	selection, err := flags.Selection()
	parts := slices.Concat(s.filters, FilterOf(selection).Parts(), storebackend.NumberFilter(numbers...).Parts())
	return failures.Filter(strings.Join(parts, " ")), err
}

// FilterOf writes the filter for which the flags of a selection are shorthand.
func FilterOf(s triage.Selection) failures.Filter {
	return joinParts(
		alternatives(filter.Part, "reason", s.Reasons...),
		alternatives(filter.Part, "group", s.Groups...),
		alternatives(filter.Part, "id", s.IDs...),
		alternatives(filter.Part, "replay", s.ReplayIDs...),
		alternatives(filter.Part, "before", render.UnlessZero("", s.OlderThan)),
		alternatives(filter.Part, "since", render.UnlessZero("", s.NewerThan)),
		valueParts(s, filter.Part, filter.Glob),
		s.Filter.String(),
	)
}

// FilterAsOnBroker writes the filter by which a store takes no more than s would take from a queue. [FilterOf] can
// take more there: a store follows joined groups, and dates a message by its arrival if nothing else does.
func FilterAsOnBroker(s triage.Selection) failures.Filter {
	values := valueParts(s, filter.Part, filter.Glob)
	if s.Exact {
		values = valueParts(s, filter.ExactPart, filter.ExactGlob)
	}
	idOrNumber := func(field, id string) string {
		if IsPosition(id) { // In the store, #7 is message number 7.
			return filter.Part("number", id[1:])
		}
		return filter.ExactPart(field, id)
	}
	return joinParts(
		alternatives(filter.Part, "reason", s.Reasons...),
		alternatives(filter.ExactPart, "group", s.Groups...),
		alternatives(idOrNumber, "id", s.IDs...),
		alternatives(filter.ExactPart, "replay", s.ReplayIDs...),
		alternatives(filter.ExactPart, "before", render.UnlessZero("", s.OlderThan)),
		alternatives(filter.ExactPart, "since", render.UnlessZero("", s.NewerThan)),
		values,
		filter.MakeExact(s.Filter.String(), "group", "since", "before"),
	)
}

// valueParts writes the flags that a removal reads more strictly than other commands do.
func valueParts(s triage.Selection, text, glob func(field, value string) string) string {
	parts := []string{alternatives(glob, "key", s.Keys...), alternatives(text, "error", s.Error)}
	for _, c := range s.Headers {
		parts = append(parts, glob("header."+c.Path, c.Value.String()))
	}
	for _, c := range s.Fields {
		parts = append(parts, glob("body."+c.Path, c.Value.String()))
	}
	return string(joinParts(parts...))
}

func joinParts(parts ...string) failures.Filter {
	parts = slices.DeleteFunc(parts, func(part string) bool { return part == "" })
	return failures.Filter(strings.Join(parts, " ")) // A space means AND.
}

// alternatives writes a condition that matches any of the values. It leaves out empty ones.
func alternatives[T any](write func(field, value string) string, field string, values ...T) string {
	var parts []string
	for _, v := range values {
		if text := fmt.Sprint(v); text != "" {
			parts = append(parts, write(field, text))
		}
	}
	return strings.Join(parts, " OR ")
}

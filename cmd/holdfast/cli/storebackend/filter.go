package storebackend

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// FilterFromArgs joins the operands of a command into one filter.
func FilterFromArgs(args []string) failures.Filter { return failures.Filter(strings.Join(args, " ")) }

// NumberFilter selects the failed messages with these numbers in the store. Without a number, it selects all of them.
func NumberFilter(numbers ...int64) failures.Filter {
	var parts []string
	for _, n := range numbers {
		parts = append(parts, fmt.Sprint("number:", n)) // conditions on the number are alternatives
	}
	return FilterFromArgs(parts)
}

// QueueFilter selects the messages that the store took from one parked or dead-letter queue.
func QueueFilter(p *failures.Place) failures.Filter {
	return Join(Names("", "broker", p.Broker), Names("", "place", p.Queue))
}

// Names selects the messages whose queue, place or broker is one of these very names. The result can be joined to the
// filter beside. It has := where a plain condition would select more: if a name has a wildcard, or if it would become
// an alternative to a part of beside.
func Names(beside failures.Filter, field string, names ...string) failures.Filter {
	write := filter.Part
	if beside.Has(field) || strings.ContainsAny(strings.Join(names, ""), "*?") {
		write = filter.ExactPart
	}
	var parts []string
	for _, name := range names {
		parts = append(parts, write(field, name))
	}
	return FilterFromArgs(parts)
}

// Join returns the filter that has the parts of all.
func Join(all ...failures.Filter) failures.Filter {
	var parts []string
	for _, f := range all {
		if f != "" {
			parts = append(parts, string(f))
		}
	}
	return FilterFromArgs(parts)
}

// AndAnyOf narrows f to the messages whose field has one of the values, and ignores empty values. It works for the
// fields whose repetitions are alternatives in a [failures.Filter], such as queue and broker.
func AndAnyOf(f failures.Filter, field string, values ...string) failures.Filter {
	for _, v := range values {
		if v != "" {
			f = f.And(field, v)
		}
	}
	return f
}

// EachSummary visits all messages that match, the newest first.
func EachSummary(ctx context.Context, ms Messages, f failures.Filter, visit func(failures.Summary)) error {
	for page := (failures.Paging{Size: MaxPageSize}); ; {
		found, err := ms.Search(ctx, f, page)
		for _, m := range found.Items {
			visit(m)
		}
		page.From = found.Next
		if err != nil || page.From == 0 {
			return err
		}
	}
}

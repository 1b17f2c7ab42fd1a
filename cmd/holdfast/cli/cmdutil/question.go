package cmdutil

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
)

// The question before a change names all that it will touch. These functions word the parts that several commands have.

// ListQueues names each queue once, in order. "" stands for the messages that do not say where they have failed.
func ListQueues(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for i, name := range names {
		names[i] = render.Printable(cmp.Or(name, "an unknown queue"))
	}
	return strings.Join(names, ", ")
}

// RatePhrase returns words such as ", at most 50 a second", or "" for no limit.
func RatePhrase(rate float64) string {
	if rate <= 0 {
		return ""
	}
	return ", at most " + strconv.FormatFloat(rate, 'f', -1, 64) + " a second"
}

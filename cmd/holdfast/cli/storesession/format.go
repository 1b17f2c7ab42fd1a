package storesession

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// FormatCount writes a count that may be a lower bound.
func FormatCount(c failures.Count, noun string) string {
	if c.More {
		return "at least " + textfmt.Amount(c.N, noun)
	}
	return textfmt.Amount(c.N, noun)
}

// DisplayName returns the words that people read for a [failures.State] or a [failures.Mark].
func DisplayName[T ~string](name T) string { return advice.StateName(string(name)) }

// StateCounts names each state that has messages, with its count.
func StateCounts(counts map[failures.State]int64) (parts []string) {
	for _, s := range failures.States() {
		parts = AppendCount(parts, DisplayName(s), counts[s])
	}
	return parts
}

// AppendCount adds a named count, unless it is zero.
func AppendCount(parts []string, name string, n int64) []string {
	if n == 0 {
		return parts
	}
	return append(parts, name+" "+textfmt.Number(n))
}

package queues

import (
	"context"
	"slices"
	"strings"
)

// SimilarNames returns a few failure queues, or their sources, of which name may be a misspelling.
// It is only for a hint, so it reads no message and avoids a costly list.
func (c *Catalog) SimilarNames(ctx context.Context, name string) []string {
	const maxNames = 3
	if name == "" || c.CostlyList {
		return nil
	}
	if _, found := c.Listed(ctx, name); found {
		return nil
	}
	var names []string
	for _, q := range c.listed {
		if q.Role != "" {
			names = append(names, q.Name, ParkedSource(c.Driver, q.Name))
			names = append(names, q.Sources...)
		}
	}
	names = slices.DeleteFunc(names, func(other string) bool {
		topic, _, _ := strings.Cut(other, "/")
		misspeltTopic := name != topic && isMisspelling(name, topic)
		return !misspeltTopic && !isMisspelling(name, other)
	})
	if len(names) == 0 || slices.Contains(names, name) || c.exists(ctx, name) {
		return nil
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxNames)]
}

// isMisspelling reports whether the names differ only in case and in at most two adjacent letters.
func isMisspelling(typed, name string) bool {
	a := []rune(strings.ToLower(typed))
	b := []rune(strings.ToLower(name))
	shorter := min(len(a), len(b))
	prefix := 0
	for prefix < shorter && a[prefix] == b[prefix] {
		prefix++
	}
	suffix := 0
	for prefix+suffix < shorter && a[len(a)-1-suffix] == b[len(b)-1-suffix] {
		suffix++
	}
	shared := prefix + suffix
	return max(len(a), len(b))-shared <= min(2, shared)
}

package browsecmd

import (
	"maps"
	"slices"
)

// maxNames is how many queues or errors the text of parked lists where there could be many.
const maxNames = 3

// firstFew returns at most [maxNames] items.
func firstFew[T any](all []T) []T { return all[:min(len(all), maxNames)] }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// union returns the names of a and b, sorted and without repeats.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func appendOnce(all []string, text string) []string {
	if slices.Contains(all, text) {
		return all
	}
	return append(all, text)
}

package main

import (
	"fmt"
	"slices"
)

const pagePath = "docs/dev/mutations.md"

const introduction = `# Tests for the tests

<!-- make mutations writes this page. Do not edit it. -->

` + "`make mutations`" + ` breaks [a guarantee](../reference/guarantees.md) or [a law](design.md#laws) on purpose, one at a time, and checks that a test notices.
[The lists](../../test/mutations) have each change to the code, and the one test that is run for it.

**%s.** They are a selection, so other faults may go unnoticed.

A mutation is caught if its test passes on the real program and fails on the broken one. A compile error, a skip, a panic or a timeout does not count.
Each entry says what the broken program does, and is marked in bold if it was not caught.
`

func page(results []result) []byte {
	text := fmt.Appendf(nil, introduction, score(results))
	part := ""
	for _, r := range groupByPart(results) {
		if r.part != part {
			part = r.part
			text = fmt.Appendf(text, "\n## %s\n\n", part)
		}
		text = fmt.Appendf(text, "- `%s`: %s", r.name, r.harm)
		if r.outcome != caught {
			text = fmt.Appendf(text, " **%s**", r.outcome)
		}
		text = append(text, '\n')
	}
	return text
}

// groupByPart keeps the order in which the parts first appear.
func groupByPart(results []result) []result {
	first := func(part string) int { return slices.IndexFunc(results, func(r result) bool { return r.part == part }) }
	return slices.SortedStableFunc(slices.Values(results), func(a, b result) int { return first(a.part) - first(b.part) })
}

func score(results []result) string {
	return fmt.Sprintf("%d of %d mutations caught", countCaught(results), len(results))
}

func countCaught(results []result) (n int) {
	for _, r := range results {
		if r.outcome == caught {
			n++
		}
	}
	return n
}

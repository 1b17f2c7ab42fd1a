package main

import "fmt"

const pagePath = "docs/dev/mutations.md"

const introduction = `# Tests for the tests

<!-- make mutations writes this page. The mutations are in test/mutations/list.go. -->

A test is only useful if it fails when the program is wrong. So ` + "`make mutations`" + ` breaks Holdfast on purpose, one way at a time.
Each of these mutations breaks [a guarantee](../guarantees.md) or [a law](../design.md#laws).

**%s.**

A mutation is caught if its test passes on the real program and fails on the broken one. A mutation that does not compile is not caught.
Neither is one whose test is skipped, panics or never ends. Other tests may catch a mutation too; only the one named here is run.

The mutations are a selection. They show that these faults would be noticed, not that every fault would.
`

func page(results []result) []byte {
	text, part := fmt.Appendf(nil, introduction, score(results)), ""
	for _, r := range results {
		if r.part != part {
			part = r.part
			text = fmt.Appendf(text, "\n## %s\n\n| mutation | what the broken program does | test | result |\n|---|---|---|---|\n", part)
		}
		text = fmt.Appendf(text, "| [%s](../../%s) | %s | [`%s`](../../%s) | %s |\n", r.name, r.file, r.harm, r.test, r.pkg, r.outcome)
	}
	return text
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

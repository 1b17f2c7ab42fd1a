package report

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

var update = flag.Bool("update", false, "write the list of checks in docs/reference/checks.md anew")

const (
	listBegin = "<!-- checks: go test ./internal/operations/doctor/report -run List -update -->\n"
	listEnd   = "<!-- end of the checks -->"
)

// TestListOfChecks keeps docs/reference/checks.md complete. After a change that is meant:
// go test ./internal/operations/doctor/report -run List -update.
func TestListOfChecks(t *testing.T) {
	path := filepath.FromSlash("../../../../docs/reference/checks.md")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(content), listBegin)
	_, after, ok2 := strings.Cut(rest, listEnd)
	if !ok || !ok2 {
		t.Fatalf("%s has no place for the list", path)
	}
	want := before + listBegin + list() + listEnd + after
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if string(content) != want {
		t.Errorf("%s does not have the checks as they are: go test ./internal/operations/doctor/report -run List -update", path)
	}
}

// list has a table for each runbook.
func list() string {
	rows := map[string]string{}
	for _, c := range doctor.Checks() {
		rows[c.Runbook] += fmt.Sprintf("| %s | %s | %s |\n", c.ID, strings.ReplaceAll(c.Title, "|", `\|`), c.Needs)
	}
	var b strings.Builder
	for _, runbook := range slices.Sorted(maps.Keys(rows)) {
		name, _, _ := strings.Cut(runbook, ".md")
		fmt.Fprintf(&b, "\nRunbook: [%s](../runbooks/%s)\n\n| id | finds | looks at |\n|---|---|---|\n%s", name, runbook, rows[runbook])
	}
	return b.String() + "\n"
}

package test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker/brokertest"
	"github.com/holdfast-mq/holdfast/store/storetest"
)

// root leads from this package's folder to the top of the tree.
const root = ".."

// TestCoverage keeps testdata/coverage.md true: it has a row for every requirement
// of testdata/requirements.txt, and whatever a row names exists.
func TestCoverage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join("testdata", "coverage.md"))
	if err != nil {
		t.Fatal(err)
	}
	wanted, err := os.ReadFile(filepath.Join("testdata", "requirements.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range checkCoverage(string(page), strings.Fields(string(wanted))) {
		t.Error(problem)
	}
}

// TestCoverage_finds_what_is_wrong breaks a page in each way that the check
// must notice.
func TestCoverage_finds_what_is_wrong(t *testing.T) {
	t.Parallel()
	for row, want := range map[string]string{
		"| A-001 | x | `TestCoverage` (test) |":                         "",
		"| A-001 | x | `TestCoverage_…` (test) |":                       "",
		"| A-001 | x | `retry/a_spent_ladder_parks` |":                  "",
		"| A-001 | x | `lease/…` (store) |":                             "",
		"| A-001 | x | test/coverage_test.go, `checkCoverage` |":        "",
		"| A-001 | x | `TestGone` (test) |":                             "TestGone",
		"| A-001 | x | `TestGone_…` (test) |":                           "TestGone_",
		"| A-001 | x | `TestCoverage` |":                                "names no folder",
		"| A-001 | x | `TestCoverage` (test, docs) |":                   "docs",
		"| A-001 | x | `TestCoverage/no_such_subtest` (test) |":         "no_such_" + "subtest",
		"| A-001 | x | `retry/a_promise_nobody_made` |":                 "a_promise_nobody_made",
		"| A-001 | x | `retry/a_spent_ladder_parks` (store) |":          "a_spent_ladder_parks",
		"| A-001 | x | docs/gone.md |":                                  "docs/gone.md",
		"| A-001 | x | gone.go |":                                       "gone.go",
		"| A-001 | x | test/coverage_test.go, `check" + "Nothing` |":    "is not in test/coverage_test.go",
		"| A-002 | x | docs/design.md |":                                "A-001 is not on the page",
		"| A-001 | x | HF001 |\n" + notCovered + "\n| A-001 | x |":      "A-001 is covered above",
		"| A-001 … 003 | x | docs/design.md |":                          "A-002 is no requirement",
		"| A-001 | x | HF001, HF998 |":                                  "HF998",
		"| A-001 | x | `HoldfastNothingHappens` (alerts) |":             "HoldfastNothingHappens",
		"| A-001 | x | `TestCoverage` (test); `TestGoneToo` (broker) |": "TestGoneToo",
	} {
		problems := checkCoverage(row, []string{"A-001"})
		if want == "" && len(problems) > 0 || want != "" && !strings.Contains(strings.Join(problems, "\n"), want) {
			t.Errorf("%s\nfound %q, want %q", row, problems, want)
		}
	}
}

// notCovered begins the list of what nothing answers, or not wholly.
const notCovered = "## Not covered, and why"

// checkCoverage says what is wrong with the page.
func checkCoverage(page string, wanted []string) (problems []string) {
	there, answered, refused := map[string]bool{}, map[string]bool{}, false
	for number, line := range strings.Split(page, "\n") {
		refused = refused || line == notCovered
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		if !strings.HasPrefix(line, "|") || len(cells) < 2 {
			continue
		}
		for _, id := range requirements(cells[0]) {
			if refused && answered[id] {
				problems = append(problems, fmt.Sprintf("testdata/coverage.md:%d: %s is covered above", number+1, id))
			}
			there[id], answered[id] = true, !refused
		}
		for _, clause := range strings.Split(strings.Join(cells[1:], ";"), ";") {
			for _, problem := range checkClause(clause) {
				problems = append(problems, fmt.Sprintf("testdata/coverage.md:%d: %s", number+1, problem))
			}
		}
	}
	for _, id := range wanted {
		if !there[id] {
			problems = append(problems, id+" is not on the page")
		}
		delete(there, id)
	}
	for _, id := range slices.Sorted(maps.Keys(there)) {
		problems = append(problems, id+" is no requirement")
	}
	return problems
}

var idPart = regexp.MustCompile(`(?:([A-Z])-)?(\d{3})\b|…`)

// requirements reads "A-001, 003 … 005, B-007".
func requirements(cell string) (ids []string) {
	section, last, through := "", 0, false
	for _, part := range idPart.FindAllStringSubmatch(cell, -1) {
		if part[0] == "…" {
			through = true
			continue
		}
		if part[1] != "" {
			section = part[1]
		}
		number, _ := strconv.Atoi(part[2]) // three digits
		first := number
		if through {
			first = last + 1
		}
		for n := first; n <= number && section != ""; n++ {
			ids = append(ids, fmt.Sprintf("%s-%03d", section, n))
		}
		last, through = number, false
	}
	return ids
}

var (
	// reference is a name in backticks, a group in parentheses, a finding of the doctor, or a path.
	reference = regexp.MustCompile("`([^`]+)`|\\(([^()`]+)\\)" + `|\b(HF\d{3})\b|([\w./*-]+\.(?:go|md|yml|txt)|\b(?:broker|docs|internal|store|test)/[\w./-]*\w)`)
	aTest     = regexp.MustCompile(`^(?:Test|Fuzz|Benchmark|Example)`)
	aName     = regexp.MustCompile(`^[\w.]+$`) // and no command line
	aCase     = regexp.MustCompile(`^[a-z]+/[a-z0-9_…]+$`)
)

// checkClause checks what stands between two semicolons: tests with their folder in parentheses, cases of a suite,
// files, and names that are in these files.
func checkClause(clause string) (problems []string) {
	var names, files []string
	check := func(places []string, store bool) {
		for _, name := range names {
			if problem := checkName(name, places, store); problem != "" {
				problems = append(problems, problem)
			}
		}
		names = nil
	}
	for _, found := range reference.FindAllStringSubmatch(clause, -1) {
		name, group, finding, path := found[1], found[2], found[3], found[4]
		switch places := inParentheses(group); {
		case name != "":
			names = append(names, name)
		case len(places) > 0:
			check(places, group == "store")
		case finding != "" && !contains("doctor", `"`+finding+`"`):
			problems = append(problems, "the doctor has no "+finding)
		case path != "" && !exists(path):
			problems = append(problems, "there is no "+path)
		case path != "":
			files = append(files, path)
		}
	}
	check(files, false)
	return problems
}

// inParentheses reads "root", "each driver" or "inbox, test/inbox". What names no folder is a remark.
func inParentheses(s string) (places []string) {
	if s == "each driver" {
		return []string{"broker/rabbitmq", "broker/jetstream", "broker/awssqs", "broker/gcppubsub", "broker/rocketmq"}
	}
	for _, place := range strings.Split(s, ", ") {
		if place == "root" {
			place = "."
		}
		if place != "" && exists(place) {
			places = append(places, place)
		}
	}
	return places
}

// checkName looks for one name in backticks.
func checkName(name string, places []string, store bool) string {
	switch {
	case aTest.MatchString(name):
		if len(places) == 0 {
			return name + " names no folder"
		}
		for _, place := range places {
			if !hasTest(place, name) {
				return fmt.Sprintf("%s has no %s", place, name)
			}
		}
	case aCase.MatchString(name) && !exists(name):
		names := brokertest.Names()
		if store {
			names = storetest.Names()
		}
		if !slices.ContainsFunc(names, matches(name)) {
			return "no suite has the case " + name
		}
	case aName.MatchString(name) && len(places) > 0:
		word := name[strings.LastIndexByte(name, '.')+1:]
		if !slices.ContainsFunc(places, func(place string) bool { return contains(place, word) }) {
			return fmt.Sprintf("%s is not in %s", name, strings.Join(places, ", "))
		}
	}
	return ""
}

// matches compares with a name that may end in … for whatever follows.
func matches(name string) func(string) bool {
	if prefix, ok := strings.CutSuffix(name, "…"); ok {
		return func(s string) bool { return strings.HasPrefix(s, prefix) }
	}
	return func(s string) bool { return s == name }
}

// hasTest looks for a test function in a folder, and for the names of its subtests anywhere beside it.
func hasTest(folder, name string) bool {
	name, subtests, _ := strings.Cut(name, "/")
	for _, subtest := range strings.Split(subtests, "/") {
		if subtest != "" && subtest != "…" && !contains(folder, `"`+subtest+`"`) {
			return false
		}
	}
	return slices.ContainsFunc(testsIn(folder), matches(name))
}

func exists(path string) bool {
	found, err := filepath.Glob(filepath.Join(root, path))
	return err == nil && len(found) > 0
}

// contains looks for a text in a file, or in the files of a folder.
func contains(path, text string) bool {
	return slices.ContainsFunc(contents(path), func(c string) bool { return strings.Contains(c, text) })
}

var contentsOf, testsOf sync.Map // by path

func contents(path string) []string {
	if known, ok := contentsOf.Load(path); ok {
		return known.([]string)
	}
	files := []string{filepath.Join(root, path)}
	if info, err := os.Stat(files[0]); err == nil && info.IsDir() {
		files, _ = filepath.Glob(filepath.Join(files[0], "*")) // the pattern is a good one
	}
	var all []string
	for _, f := range files {
		if content, err := os.ReadFile(f); err == nil { // a folder inside is none
			all = append(all, string(content))
		}
	}
	contentsOf.Store(path, all)
	return all
}

func testsIn(folder string) []string {
	if known, ok := testsOf.Load(folder); ok {
		return known.([]string)
	}
	var names []string
	files, _ := filepath.Glob(filepath.Join(root, folder, "*_test.go")) // the pattern is a good one
	for _, f := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), f, nil, parser.SkipObjectResolution)
		if err != nil {
			continue // go vet says it better
		}
		for _, d := range parsed.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil {
				names = append(names, f.Name.Name)
			}
		}
	}
	testsOf.Store(folder, names)
	return names
}

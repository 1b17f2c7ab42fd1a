package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

var update = flag.Bool("update", false, "rewrite docs/reference/commands.md")

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestReferenceIsCurrent(t *testing.T) {
	const path = "../../../../docs/reference/commands.md"
	want, err := reference()
	if err == nil && *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if readFile(t, path) != want {
		t.Error("docs/reference/commands.md is stale: run make cli-docs")
	}
}

func TestManPages(t *testing.T) {
	dir := t.TempDir()
	if err := writeManPages(dir, "1.2.0", time.Date(2020, 1, 5, 0, 0, 0, 0, time.UTC)); err != nil {
		t.Fatal(err)
	}
	for name, wants := range map[string][]string{
		"holdfast-plan-new.1": {`"Jan 2020" "Holdfast 1.2.0"`, `holdfast\-plan\-new \- Make a plan`, `\-\-why \(aqthe bank is back\(aq`},
		"holdfast-replay.1":   {"<namespace>.replay.<queue>", "* matches any"},
		"holdfast-serve.1":    {".EX\n  /metrics  ", "\n.ad l\n.SH NAME"},
	} {
		page := readFile(t, filepath.Join(dir, name))
		for _, want := range wants {
			if !strings.Contains(page, want) {
				t.Errorf("%s lacks %q:\n%s", name, want, page)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "holdfast-outbox-stuck.1")); err == nil {
		t.Error("a hidden command has a page")
	}
}

func TestTheBinaryDoesNotImportCobraDoc(t *testing.T) {
	deps, err := exec.Command("go", "list", "-deps", "../../../../cmd/holdfast").Output()
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(deps), "cobra/doc") {
		t.Error("cmd/holdfast imports cobra/doc")
	}
}

func TestANewVariableNeedsItsMeaning(t *testing.T) {
	_, err := variableRows(fstest.MapFS{"new.go": {Data: []byte(`const name = "HOLDFAST_NEW"; var pager = r.Getenv("PAGER")`)}}, ".")
	if err == nil || !strings.Contains(err.Error(), "HOLDFAST_NEW") || !strings.Contains(err.Error(), "PAGER") {
		t.Errorf("got %v", err)
	}
}

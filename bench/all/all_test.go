package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

func TestThePageShowsTheCommittedRows(t *testing.T) {
	root := os.DirFS("../..")
	want, err := renderPage(root)
	if err != nil {
		t.Fatal(err)
	}
	got, err := fs.ReadFile(root, pageFile)
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(want, []byte("?](#")); n != len(questions) {
		t.Errorf("%d of %d questions have a row", n, len(questions))
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s does not match %s: run make bench PARTS=none", pageFile, resultsDir)
	}
}

func TestThePageWarnsOfABusyMachine(t *testing.T) {
	for cores, warns := range map[string]bool{"0.1": false, "1.5": true} {
		got, err := renderPage(fstest.MapFS{parts[0].file(): {Data: []byte(`{"load":{"before":` + cores + `},"rows":[{"name":"x"}]}`)}})
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(got), "The machine was busy") != warns {
			t.Errorf("%s cores were busy, and the page says:\n%s", cores, got)
		}
	}
}

func TestThePageHidesNoMiss(t *testing.T) {
	var got []string
	for _, r := range (part{series: []string{"list"}, details: "old"}).shownRows([]figure.Row{
		{Name: "list a", Ratio: 1, AtMost: 3},
		{Name: "list b", Ratio: 4, AtMost: 3},
		{Name: "list c", Ratio: 2, AtMost: 3},
		{Name: "old a", Ratio: 1, AtLeast: 2},
		{Name: "old b", Ratio: 2, AtLeast: 2},
	}) {
		got = append(got, r.Name)
	}
	if strings.Join(got, "; ") != "list b; old a; list c (the worst of 2 that pass)" {
		t.Errorf("the page has %q", got)
	}
}

func TestBusyCores(t *testing.T) {
	const cores = "\ncpu0 0\ncpu1 0\nintr 5\n"
	before, after := "cpu  100 0 100 100 100 0 0 100 100 0"+cores, "cpu  150 0 130 380 120 0 0 120 150 0"+cores
	if got, err := busyCores(before, after); got != 0.5 || err != nil {
		t.Errorf("got %v, %v; want 0.5", got, err)
	}
	if _, err := busyCores(before, before); err == nil {
		t.Error("counters that stand still pass for a quiet machine")
	}
}

func TestFiguresNeedACommittedTree(t *testing.T) {
	for file, refused := range map[string]bool{pageFile: false, parts[0].file(): false, "bench/new.go": true} {
		t.Chdir(t.TempDir())
		for _, args := range []string{"init", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --allow-empty -m first"} {
			if _, err := output("git", strings.Fields(args)...); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if commit, err := findCommit(); (err != nil) != refused {
			t.Errorf("with a change to %s: got %q, %v", file, commit, err)
		}
	}
}

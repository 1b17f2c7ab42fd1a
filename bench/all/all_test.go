package main

import (
	"bytes"
	"io/fs"
	"os"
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

func TestTheHeadlinePicksRowsOfOtherParts(t *testing.T) {
	var rows []figure.Row
	for _, p := range parts[1:] {
		s, err := readSection(os.DirFS("../.."), p)
		if err != nil {
			t.Fatal(err)
		}
		rows = append(rows, s.Rows...)
	}
	if picked, err := pickRows(rows, headline.picks); len(picked) != 10 {
		t.Errorf("%d rows: %v", len(picked), err)
	}
	if _, err := pickRows(rows[:1], headline.picks); err == nil {
		t.Error("a missing row went unnoticed")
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

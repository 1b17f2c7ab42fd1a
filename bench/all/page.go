package main

import (
	"bytes"
	"embed"
	"io/fs"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

// Two pages show the results. The benchmark page is for people who choose a library, so it has the common questions and the
// comparisons with other programs. The page beside the results has the rows that compare Holdfast with itself or with a fixed bound.
const (
	benchmarkPage = "docs/dev/benchmarks.md"
	resultsPage   = resultsDir + "/README.md"
)

//go:embed *.tmpl
var templateFiles embed.FS

var templates = template.Must(template.New("").
	Funcs(template.FuncMap{"table": figure.Table, "join": strings.Join}).
	ParseFS(templateFiles, "*.tmpl"))

// section is a part with its record, which is empty if the part was never measured.
type section struct {
	part
	record
	placedRows
}

// IsOnBenchmarkPage reports whether the benchmark page has figures of this part, and so describes it.
func (s section) IsOnBenchmarkPage() bool { return len(s.Answers) > 0 || len(s.WithPeer) > 0 }

// isOnResultsPage includes a part that was never measured, so that the page can say so.
func (s section) isOnResultsPage() bool { return len(s.WithoutPeer) > 0 || len(s.Rows) == 0 }

// page is what a template shows.
type page struct {
	Answers  []figure.Row
	Sections []section

	// MissesElsewhere counts the missed targets on the results page. The benchmark page gives that number, so that it hides no miss.
	MissesElsewhere int
}

// Versions returns each product and version that one of the page's parts has used.
func (p page) Versions() []string {
	var versions []string
	for _, s := range p.Sections {
		versions = append(versions, s.Versions...)
	}
	slices.Sort(versions)
	return slices.Compact(versions)
}

// renderPages returns the content of both pages by their path. It depends on nothing but the results under root.
func renderPages(root fs.FS) (map[string][]byte, error) {
	sections, err := readSections(root)
	if err != nil {
		return nil, err
	}
	benchmarks := page{Answers: answerQuestions(sections)}
	var results page
	for _, s := range sections {
		if s.IsOnBenchmarkPage() {
			benchmarks.Sections = append(benchmarks.Sections, s)
		}
		if s.isOnResultsPage() {
			results.Sections = append(results.Sections, s)
		}
		benchmarks.MissesElsewhere += countMisses(s.WithoutPeer)
	}
	var benchmarksText, resultsText bytes.Buffer
	if err := templates.ExecuteTemplate(&benchmarksText, "benchmarks.tmpl", benchmarks); err != nil {
		return nil, err
	}
	if err := templates.ExecuteTemplate(&resultsText, "results.tmpl", results); err != nil {
		return nil, err
	}
	return map[string][]byte{benchmarkPage: benchmarksText.Bytes(), resultsPage: resultsText.Bytes()}, nil
}

func readSections(root fs.FS) (sections []section, err error) {
	for _, p := range parts {
		r, err := readRecord(root, p)
		if err != nil {
			return nil, err
		}
		sections = append(sections, section{part: p, record: r, placedRows: p.placeRows(r.Rows)})
	}
	return sections, nil
}

func countMisses(rows []figure.Row) (n int) {
	for _, r := range rows {
		if r.Missed() {
			n++
		}
	}
	return n
}

func writePages() error {
	pages, err := renderPages(os.DirFS("."))
	if err != nil {
		return err
	}
	for path, content := range pages {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

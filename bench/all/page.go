package main

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

const (
	resultsDir = "bench/results"
	pageFile   = "docs/dev/benchmarks.md"
)

//go:embed page.tmpl
var pageTemplate string

// record is the latest measurement of a part.
type record struct {
	Date     string       `json:"date"`
	Commit   string       `json:"commit"`
	Machine  string       `json:"machine"`
	Versions []string     `json:"versions"`
	Minutes  float64      `json:"minutes,omitempty"`
	Load     *machineLoad `json:"load,omitempty"`
	Commands []string     `json:"commands,omitempty"`
	Rows     []figure.Row `json:"rows"`
}

func (p part) file() string { return resultsDir + "/" + p.Name + ".json" }

func (r record) save(p part) error {
	content, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(p.file(), append(content, '\n'), 0o644)
}

// section is a part with its record, which is empty if the part was never measured.
type section struct {
	part
	record
}

func readSection(root fs.FS, p part) (section, error) {
	s := section{part: p}
	content, err := fs.ReadFile(root, p.file())
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &s.record)
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", p.file(), err)
	}
	s.Rows = p.shownRows(s.Rows)
	return s, nil
}

// runs has the names of the parts, by machine and then by commit.
type runs map[string]map[string][]string

func (r runs) add(s section) {
	if r[s.Machine] == nil {
		r[s.Machine] = map[string][]string{}
	}
	byCommit := r[s.Machine]
	byCommit[s.Commit] = append(byCommit[s.Commit], s.Name)
}

// renderPage depends on nothing but the results under root.
func renderPage(root fs.FS) ([]byte, error) {
	page := struct {
		Sections []section
		Runs     runs
		Versions []string
	}{Runs: runs{}}
	for _, p := range parts {
		s, err := readSection(root, p)
		if err != nil {
			return nil, err
		}
		page.Sections = append(page.Sections, s)
		page.Versions = append(page.Versions, s.Versions...)
		if s.Machine != "" {
			page.Runs.add(s)
		}
	}
	page.Versions = slices.Compact(slices.Sorted(slices.Values(page.Versions)))
	t := template.Must(template.New("").Funcs(template.FuncMap{"table": figure.Table, "join": strings.Join, "summarize": summarize}).Parse(pageTemplate))
	var out bytes.Buffer
	err := t.Execute(&out, page)
	return out.Bytes(), err
}

func writePage() error {
	content, err := renderPage(os.DirFS("."))
	if err != nil {
		return err
	}
	return os.WriteFile(pageFile, content, 0o644)
}

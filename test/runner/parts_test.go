package main

import (
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A package is run whole by one step, or by several of which one skips exactly what one or all of the others select.
func TestMakeTestAllLeavesOutNoTest(t *testing.T) {
	t.Chdir("../..")
	lists := packageLists{}
	list := func(s step) (importPaths []string) {
		packages, err := lists.of(t.Context(), s)
		must(t, err)
		for _, pkg := range packages {
			importPaths = append(importPaths, pkg.importPath)
		}
		return importPaths
	}
	steps := map[string][]step{}
	for _, p := range parts {
		for _, s := range p.steps {
			for _, pkg := range list(s) {
				if p.in&makeTestAll != 0 {
					steps[pkg] = append(steps[pkg], s)
				}
			}
		}
	}
	nested, _ := filepath.Glob("test/*/go.mod")
	for _, file := range append(nested, "go.mod") {
		for _, pkg := range list(step{dir: path.Dir(file), packages: "./..."}) {
			if !runWhole(steps[pkg]) {
				t.Errorf("make test-all does not run all of %s: add it to a part in parts.go", pkg)
			}
		}
	}
}

func runWhole(steps []step) bool {
	var selected []string
	for _, s := range steps {
		if s.skip == "" {
			selected = append(selected, s.run)
		}
	}
	return slices.ContainsFunc(steps, func(first step) bool {
		return first.run == "" && (slices.Contains(selected, first.skip) || strings.Join(selected, "|") == first.skip)
	})
}

func TestMakeTestNeedsOnlyGo(t *testing.T) {
	chosen, err := chooseParts(makeTest, nil)
	must(t, err)
	for _, p := range chosen {
		if len(p.needs) > 0 || slices.ContainsFunc(p.steps, func(s step) bool { return s.race || s.script != "" }) {
			t.Errorf("the part %s needs a server, a script or the race detector: give it to make test-servers", p.name)
		}
		if p.in&makeTestServers != 0 {
			t.Errorf("both tiers run the part %s", p.name)
		}
	}
}

func TestChooseParts(t *testing.T) {
	chosen, err := chooseParts(makeTest, []string{"unit,doctor"})
	if err != nil || len(chosen) != 2 || chosen[0].name != "doctor" || chosen[1].name != "unit" {
		t.Errorf("chose %v, %v", chosen, err)
	}
	if _, err := chooseParts(makeTestAll, []string{"docter"}); err == nil || !strings.Contains(err.Error(), "docter") {
		t.Errorf("an unknown name gives %v", err)
	}
}

func TestScheduleFillsTheCoresAndNoMore(t *testing.T) {
	for cores := 1; cores <= 3; cores++ {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var load, highest float64
			add := func(more float64) {
				mu.Lock()
				defer mu.Unlock()
				load += more
				highest = max(highest, load)
			}
			results := schedule(t.Context(), parts, cores, func(p part) *result {
				add(p.load(cores))
				defer add(-p.load(cores))
				time.Sleep(time.Duration(len(p.name)) * time.Minute) // fake time
				return &result{}
			})
			if len(results) != len(parts) || highest != float64(cores) {
				t.Errorf("%d of %d parts ran, with a load of up to %v on %d cores", len(results), len(parts), highest, cores)
			}
		})
	}
}

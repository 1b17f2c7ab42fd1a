package fingerprint

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"
)

// frameworkError is an answer of a real framework, with a model-labelled cause and the ids that releases computed for it.
type frameworkError struct{ Cause, Trace, Dedfd39e, Be28898d, E3ab7eb string }

func frameworkErrors(t testing.TB) (all []frameworkError) {
	t.Helper()
	packed, err := os.ReadFile("testdata/frameworks.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	lines, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	for in := json.NewDecoder(lines); in.More(); {
		var e frameworkError
		if err := in.Decode(&e); err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	return all
}

func TestFrameworks_each_cause_is_one_group_after_the_cut(t *testing.T) {
	t.Parallel()
	all := frameworkErrors(t)
	var titles []string
	for _, e := range all {
		titles = append(titles, Title(ShortenOutput("", e.Trace, 1900)))
	}
	joined := Join(titles)
	groups := map[string]bool{}
	pairs := map[[2]string]bool{}
	for i, e := range all {
		group := cmp.Or(string(joined[titles[i]]), titles[i])
		groups[group] = true
		pairs[[2]string{e.Cause, group}] = true
	}
	if len(groups) != 60 || len(pairs) != 60 {
		t.Errorf("60 causes are in %d groups, in %d combinations: ./score lists them", len(groups), len(pairs))
	}
}

func TestFrameworks_former_rules_give_the_released_ids(t *testing.T) {
	t.Parallel()
	for _, e := range frameworkErrors(t) {
		for version, want := range []string{e.E3ab7eb, e.Be28898d, e.Dedfd39e} {
			if got := ByRules(version, e.Trace); got.ID != want {
				t.Errorf("%s: the rules %d give %s (%q), want %s", e.Cause, version, got.ID, got.Title, want)
			}
		}
	}
}

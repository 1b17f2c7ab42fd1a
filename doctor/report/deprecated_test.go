package report

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/doctor"
)

func sarifOf(t *testing.T, r doctor.Report) sarifRun {
	t.Helper()
	var out bytes.Buffer
	if err := SARIF(&out, r, "v1.2.3"); err != nil {
		t.Fatal(err)
	}
	var log sarifLog
	in := json.NewDecoder(bytes.NewReader(out.Bytes()))
	in.DisallowUnknownFields()
	if err := in.Decode(&log); err != nil {
		t.Fatal(err)
	}
	if log.Version != "2.1.0" || !strings.Contains(log.Schema, "sarif-schema-2.1.0.json") || len(log.Runs) != 1 {
		t.Fatalf("%s %s, %d runs", log.Version, log.Schema, len(log.Runs))
	}
	return log.Runs[0]
}

func TestSARIF_has_a_rule_for_each_check_and_a_result_for_each_finding(t *testing.T) {
	run := sarifOf(t, example())
	if len(run.Results) != 4 || len(run.Tool.Driver.Rules) != 5 || run.Tool.Driver.Name == "" {
		t.Fatalf("%d results, %d rules", len(run.Results), len(run.Tool.Driver.Rules))
	}
	prints := map[string]bool{}
	for i, want := range []string{"error", "error", "note", "warning"} {
		r := run.Results[i]
		if run.Tool.Driver.Rules[r.RuleIndex].ID != r.RuleID || r.Level != want {
			t.Errorf("result %d of %s points to the rule %d and is %s, want %s", i, r.RuleID, r.RuleIndex, r.Level, want)
		}
		if r.Message.Text == "" || r.Locations[0].Logical[0].Name == "" {
			t.Errorf("%s has no message or no location", r.RuleID)
		}
		prints[r.Fingerprints["subject/v1"]] = true
	}
	if len(prints) != 4 {
		t.Errorf("fingerprints: %v", prints)
	}
}

func TestSARIF_says_what_was_accepted_and_what_was_not_looked_at(t *testing.T) {
	run := sarifOf(t, example())
	if s := run.Results[3].Suppressions; len(s) != 1 || s[0].Kind != "external" || !strings.Contains(s[0].Justification, "goes soon (billing, until 2027-01-31)") {
		t.Errorf("suppressions: %+v", s)
	}
	if i := run.Invocations[0]; i.Successful || len(i.Notifications) != 2 {
		t.Errorf("invocation: %+v", i)
	}
}

func TestSARIF_of_nothing_is_a_run_that_succeeded(t *testing.T) {
	var out bytes.Buffer
	if err := SARIF(&out, doctor.Report{}, ""); err != nil {
		t.Fatal(err)
	}
	// Readers take a missing list for a run that gave none, and complain.
	for _, text := range []string{`"results": []`, `"rules": []`, `"executionSuccessful": true`} {
		if !strings.Contains(out.String(), text) {
			t.Errorf("no %s in %s", text, out.String())
		}
	}
}

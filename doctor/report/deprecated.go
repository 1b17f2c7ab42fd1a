package report

import (
	"encoding/json"
	"io"

	"github.com/holdfast-mq/holdfast/doctor"
)

const (
	sarifSchema  = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/errata01/os/schemas/sarif-schema-2.1.0.json"
	sarifVersion = "2.1.0"
)

// These types cover the part of SARIF, the format of code scanners, that a report needs. We use no library for it,
// because that would become a dependency of everybody who imports this package.
type (
	sarifLog struct {
		Schema  string     `json:"$schema"`
		Version string     `json:"version"`
		Runs    []sarifRun `json:"runs"`
	}
	sarifRun struct {
		Tool        sarifTool         `json:"tool"`
		Invocations []sarifInvocation `json:"invocations"`
		Results     []sarifResult     `json:"results"`
	}
	sarifTool struct {
		Driver sarifDriver `json:"driver"`
	}
	sarifDriver struct {
		Name    string      `json:"name"`
		Version string      `json:"version,omitempty"`
		Rules   []sarifRule `json:"rules"`
	}
	sarifRule struct {
		ID         string        `json:"id"`
		Short      sarifText     `json:"shortDescription"`
		Help       *sarifText    `json:"help,omitempty"`
		Properties sarifRuleTags `json:"properties"`
	}
	sarifRuleTags struct {
		Tags []string `json:"tags"`
	}
	sarifText struct {
		Text string `json:"text"`
	}
	sarifInvocation struct {
		Successful    bool                `json:"executionSuccessful"`
		Notifications []sarifNotification `json:"toolExecutionNotifications,omitempty"`
	}
	sarifNotification struct {
		Level   string    `json:"level"`
		Message sarifText `json:"message"`
	}
	sarifResult struct {
		RuleID       string             `json:"ruleId"`
		RuleIndex    int                `json:"ruleIndex"`
		Level        string             `json:"level"`
		Message      sarifText          `json:"message"`
		Locations    []sarifLocation    `json:"locations"`
		Fingerprints map[string]string  `json:"partialFingerprints"`
		Suppressions []sarifSuppression `json:"suppressions,omitempty"`
	}
	sarifLocation struct {
		Logical []sarifLogical `json:"logicalLocations"`
	}
	sarifLogical struct {
		Name string `json:"fullyQualifiedName"`
		Kind string `json:"kind"`
	}
	sarifSuppression struct {
		Kind          string `json:"kind"`
		Justification string `json:"justification"`
	}
)

var sarifLevels = map[doctor.Severity]string{doctor.Info: "note", doctor.Warning: "warning", doctor.Error: "error"}

// SARIF writes r as SARIF 2.1.0: one run of a tool with the given version. Each check is a
// rule. Findings that a baseline accepts are suppressed, with their reason. Anything that
// could not be examined is a notification.
//
// Deprecated: Use [JUnit]. Code scanners show findings in files, but these are about queues and nodes.
func SARIF(w io.Writer, r doctor.Report, version string) error {
	run := sarifRun{
		Tool:    sarifTool{sarifDriver{Name: "holdfast doctor", Version: version, Rules: []sarifRule{}}},
		Results: []sarifResult{},
	}
	ruleIndex := map[string]int{}
	for _, c := range r.Checks {
		ruleIndex[c.ID] = len(run.Tool.Driver.Rules)
		run.Tool.Driver.Rules = append(run.Tool.Driver.Rules, newRule(c))
	}
	for _, f := range r.Findings {
		run.Results = append(run.Results, newResult(f, ruleIndex[f.ID]))
	}
	for _, a := range r.Accepted {
		result := newResult(a.Finding, ruleIndex[a.ID])
		result.Suppressions = []sarifSuppression{{Kind: "external", Justification: a.By.Reason + " (" + a.By.Owner + ", until " + a.By.Expires.String() + ")"}}
		run.Results = append(run.Results, result)
	}
	run.Invocations = []sarifInvocation{newInvocation(r)}
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(sarifLog{sarifSchema, sarifVersion, []sarifRun{run}})
}

func newRule(c doctor.Check) sarifRule {
	rule := sarifRule{ID: c.ID, Short: sarifText{c.Title}, Properties: sarifRuleTags{[]string{string(c.Needs)}}}
	if c.Runbook != "" {
		rule.Help = &sarifText{"Runbook: docs/runbooks/" + c.Runbook}
	}
	return rule
}

func newResult(f doctor.Finding, ruleIndex int) sarifResult {
	return sarifResult{
		RuleID: f.ID, RuleIndex: ruleIndex, Level: sarifLevels[f.Severity], Message: sarifText{findingText(f)},
		Locations:    []sarifLocation{{[]sarifLogical{{Name: f.Subject, Kind: "resource"}}}},
		Fingerprints: map[string]string{"subject/v1": f.ID + " " + f.Subject},
	}
}

// newInvocation reports a failed run if any source did not answer.
func newInvocation(r doctor.Report) sarifInvocation {
	i := sarifInvocation{Successful: len(r.Missed) == 0}
	for _, text := range r.Blind {
		i.Notifications = append(i.Notifications, sarifNotification{Level: "warning", Message: sarifText{"not looked at: " + text}})
	}
	for _, s := range r.Stale {
		i.Notifications = append(i.Notifications, sarifNotification{Level: "warning", Message: sarifText{"baseline: " + StaleText(s)}})
	}
	return i
}

package queuecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// maxEvidence is how many pieces of evidence are printed for a finding, which may list many connections or partitions.
// The most significant come first.
const maxEvidence = 3

// reportText lays out the doctor's report about one queue for a terminal.
type reportText struct {
	strings.Builder
	queue string
	width int // 0 is no limit
}

// printReport prints the broker's facts, the worst finding in full, a line for each other one, and what was not
// checked.
func printReport(r *cmdutil.Runtime, queue string, report findings.QueueReport, restraint incident.Restraint) error {
	report.Findings = findings.Explain(report.Findings, restraint)
	text := reportText{queue: queue, width: r.TextWidth()}
	for _, fact := range slices.Concat(report.Activity, report.Lagging) {
		trimmed := strings.TrimLeft(fact, " ")
		indent := fact[:len(fact)-len(trimmed)]
		text.add(indent, trimmed)
	}
	if worst := report.Worst(); worst != nil {
		text.WriteString("\n")
		text.addInFull(*worst)
	}
	for _, f := range report.Others() {
		text.addSummary(f)
	}
	text.add("", report.AllClear())
	for _, gap := range report.NotChecked {
		text.add("not checked: ", gap)
	}
	_, err := io.WriteString(r.Stdout, text.String())
	return err
}

// add adds head, and then line, wrapped and indented to match. It adds nothing if line is empty.
func (t *reportText) add(head, line string) { t.WriteString(render.Indented(head, line, t.width)) }

func (t *reportText) addSummary(f doctor.Finding) {
	t.add(render.Printable(findings.Label(f))+": ", findings.Headline(f, t.queue))
}

func (t *reportText) addInFull(f doctor.Finding) {
	t.addSummary(f)
	evidence := strings.Join(f.Evidence[:min(len(f.Evidence), maxEvidence)], "; ")
	if more := len(f.Evidence) - maxEvidence; more > 0 {
		evidence += fmt.Sprintf("; and %d more", more)
	}
	t.add("  seen   ", evidence)
	head := "  to do  "
	for _, step := range f.Remedy {
		t.add(head, step)
		head = strings.Repeat(" ", len(head))
	}
	if f.Severity == doctor.Info { // The doctor is not sure, and Limits says what else looks like this.
		t.add("  but    ", f.Limits)
	}
}

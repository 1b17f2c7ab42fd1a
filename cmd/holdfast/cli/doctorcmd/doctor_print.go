package doctorcmd

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor/report"
)

const (
	red = "\x1b[31m"

	// doctorWidth limits the width of text, however wide the terminal is, because longer lines are hard to read. A
	// command line may be wider, since it is not wrapped.
	doctorWidth = 80

	// labelWidth is the room for a finding's label, such as "to do", including the spaces around it.
	labelWidth = 15
)

// printReport writes a report to stdout: its findings by severity, then the lists below, and a summary. The baseline is
// the file of findings that the user has accepted. A report's Standing are queues that make no progress but
// may be healthy, and its Blind are the things that could not be checked.
func (d *doctorRun) printReport(rep doctor.Report) error {
	if d.JSON() {
		return d.emitReport(rep)
	}
	var b strings.Builder
	for _, s := range []doctor.Severity{doctor.Error, doctor.Warning, doctor.Info} {
		d.writeSection(&b, s, rep.Findings)
	}
	writeList := func(heading string, texts []string) {
		if len(texts) == 0 {
			return
		}
		fmt.Fprintf(&b, "%s\n\n", d.Heading(heading))
		for _, text := range texts {
			d.writeIndented(&b, "  - ", text)
		}
		b.WriteString("\n")
	}
	writeList("accepted by the baseline", acceptedTexts(rep.Accepted))
	writeList("baseline entries that have no effect", staleTexts(rep.Stale))
	writeList("not seen to succeed, but a healthy batch, backoff or transaction can take minutes", rep.Standing)
	writeList("not looked at", rep.Blind)
	b.WriteString(doctorSummary(rep) + "\n")
	_, err := io.WriteString(d.Stdout, b.String())
	for _, t := range d.targets {
		d.NoteEmbeddedFolderOf(t.Broker.URL)
	}
	return err
}

// writeSection writes those of the findings that have this severity, under a heading.
func (d *doctorRun) writeSection(b *strings.Builder, severity doctor.Severity, findings []doctor.Finding) {
	var matching []doctor.Finding
	for _, f := range findings {
		if f.Severity == severity {
			matching = append(matching, f)
		}
	}
	if len(matching) == 0 {
		return
	}
	fmt.Fprintf(b, "%s\n\n", d.colourBySeverity(textfmt.Count(len(matching), severityNoun[severity]), severity))
	for _, f := range matching {
		d.writeFinding(b, f)
		b.WriteString("\n")
	}
}

var severityNoun = map[doctor.Severity]string{doctor.Error: "error", doctor.Warning: "warning", doctor.Info: "remark"}

// writeFinding writes one finding with its labels.
func (d *doctorRun) writeFinding(b *strings.Builder, f doctor.Finding) {
	fmt.Fprintf(b, "%s  %s\n", d.colourBySeverity(f.ID, f.Severity), d.Heading(render.Printable(f.Subject)))
	d.writeIndented(b, "  ", asSentence(f.Summary))
	d.writeLabelled(b, "seen", f.Evidence)
	if d.explain {
		d.writeLabelled(b, "users notice", listOfNonEmpty(f.Notice))
	}
	d.writeLabelled(b, "to do", f.Remedy)
	if d.explain {
		d.writeLabelled(b, "keep in mind", listOfNonEmpty(f.Limits))
	}
	if d.explain && f.Runbook != "" {
		d.writeLabelled(b, "read", []string{runbooksURL + f.Runbook})
	}
}

// runbooksURL is where the runbooks are online. A user of the binary may have no clone of the repository.
const runbooksURL = "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/"

// asSentence gives a summary a capital letter and a full stop.
func asSentence(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[size:] + "."
}

func listOfNonEmpty(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// writeLabelled writes texts below each other, behind one label.
func (d *doctorRun) writeLabelled(b *strings.Builder, label string, texts []string) {
	for i, text := range texts {
		shownLabel := ""
		if i == 0 {
			shownLabel = label
		}
		d.writeIndented(b, render.Pad("  "+shownLabel, labelWidth), text)
	}
}

// writeIndented writes text after prefix, and indents its following lines by the width of prefix.
func (d *doctorRun) writeIndented(b *strings.Builder, prefix, text string) {
	width := doctorWidth
	if d.StdoutTerminal && d.Width > 0 {
		width = min(d.Width, doctorWidth)
	}
	b.WriteString(render.Indented(prefix, text, width))
}

// colourBySeverity colours text if stdout is a terminal and NO_COLOR is not set.
func (d *doctorRun) colourBySeverity(text string, s doctor.Severity) string {
	colour := map[doctor.Severity]string{doctor.Error: red, doctor.Warning: cmdutil.Yellow, doctor.Info: cmdutil.Bold}[s]
	if !d.StdoutTerminal || d.Getenv("NO_COLOR") != "" {
		return text
	}
	return colour + text + cmdutil.ResetStyle
}

func acceptedTexts(all []doctor.Accepted) []string {
	var out []string
	for _, a := range all {
		out = append(out, fmt.Sprintf("%s %s: %s; %s (%s, until %s)", a.ID, a.Subject, a.Summary, a.By.Reason, a.By.Owner, a.By.Expires))
	}
	return out
}

func staleTexts(all []doctor.Stale) []string {
	var out []string
	for _, s := range all {
		out = append(out, report.StaleText(s))
	}
	return out
}

// doctorSummary returns the last line. It names the sources that were checked, because "nothing found"
// says nothing about the others.
func doctorSummary(rep doctor.Report) string {
	scope := coverage.Scope{NotRead: rep.Blind}
	for _, s := range rep.Sources {
		scope.AddRead(string(s))
	}
	if len(rep.Findings)+len(rep.Accepted)+len(rep.Standing) == 0 {
		return scope.Empty(coverage.Findings)
	}
	bySeverity := countBySeverity(rep)
	found := "nothing found"
	if len(rep.Standing) > 0 { // a queue makes no progress, but a long batch or transaction may explain that
		found = "too early to tell"
	}
	if len(rep.Findings) > 0 {
		parts := []string{textfmt.Count(bySeverity[doctor.Error], "error"), textfmt.Count(bySeverity[doctor.Warning], "warning")}
		if bySeverity[doctor.Info] > 0 {
			parts = append(parts, textfmt.Count(bySeverity[doctor.Info], "remark"))
		}
		found = strings.Join(parts, ", ")
	}
	if len(rep.Accepted) > 0 {
		found += fmt.Sprintf(" (%d accepted)", len(rep.Accepted))
	}
	return found + "; looked at: " + strings.Join(scope.Read, ", ")
}

func countBySeverity(rep doctor.Report) map[doctor.Severity]int {
	n := map[doctor.Severity]int{}
	for _, f := range rep.Findings {
		n[f.Severity]++
	}
	return n
}

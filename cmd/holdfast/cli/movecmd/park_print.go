package movecmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// This file has the output of holdfast park. A suspect is a message that may block its consumer. The report says which
// suspects are chosen to be parked.

// print prints the suspects of a report, and those of its warnings that are new.
func (p *parkRun) print(report parking.Report) {
	if !p.JSON() {
		p.PrintSuspects(report)
	}
	if len(report.Missing) > 0 && report.Count > 0 {
		p.Warnf("no waiting message has the id %s", textfmt.Or(report.Missing))
	}
	for _, warning := range report.Warnings {
		if !slices.Contains(p.warned, warning) {
			p.warned = append(p.warned, warning)
			p.Warnf("%s", warning)
		}
	}
}

func (p *parkRun) printDryRun(report parking.Report) {
	result := "would park " + describeChosen(report)
	switch {
	case report.MustStop && report.Count == 0:
		result = "would wait for the consumers to stop, and then show the message"
	case report.MustStop:
		result += ", once the consumers are stopped"
	case report.Count == 0:
		for line := range strings.SplitSeq(p.nothingParkedError(report).Error(), "\n") {
			p.Notef("%s", line)
		}
	}
	if report.Count > 0 {
		p.suggestUnchosenSuspect(report)
	}
	if !p.JSON() {
		fmt.Fprintln(p.Stdout, "dry run: "+result)
	}
}

// printNextSteps suggests the replay of the suspects. On Kafka, the healthy records before a suspect are parked with
// it. It suggests no replay of those, because only a person knows whether their order matters.
func (p *parkRun) printNextSteps(report parking.Report) {
	if report.InPlace { // They have kept their own errors.
		p.Notef("to see them, and then to discard, edit or replay them:   %s", p.suggestedCommand("parked --messages"))
		return
	}
	replay := "replay " + report.ReplayFlags()
	if p.hasStore {
		replay += " --why fixed"
	}
	p.Notef("once the service is fixed:   %s", p.suggestedCommand(replay))
	for _, displaced := range report.Displaced {
		p.Notef("decide on %s:   %s", displaced.Describe(), p.suggestedCommand("parked --messages --group "+textfmt.ShellWord(displaced.Group)))
	}
}

// suggestUnchosenSuspect shows how to park a suspect that Holdfast has not chosen, if there is one.
func (p *parkRun) suggestUnchosenSuspect(report parking.Report) {
	if i := slices.IndexFunc(report.Suspects, func(s parking.Suspect) bool { return !s.Chosen }); i >= 0 {
		p.Notef("to choose suspects yourself, name them, as in:   %s", p.suggestedCommand("park", report.Suspects[i].ID))
	}
}

// nothingParkedError says why no message was chosen, and what to try next.
func (p *parkRun) nothingParkedError(report parking.Report) error {
	if report.Refusal != "" {
		return cmdutil.Usagef("nothing was parked: %s", cmdutil.RefusalsInFlagTerms(report.Refusal))
	}
	if p.request.Selects() {
		return cmdutil.Incomplete("nothing was parked: no message that was read matches. To list the suspects: " + p.suggestedCommand("park --dry-run"))
	}
	if report.InPlace && len(report.Suspects) > 0 {
		return cmdutil.Incomplete("nothing was parked: their consumer tries them again by itself. To free a key now, name its record, or give a --filter:\n  " +
			p.suggestedCommand("park", report.Suspects[0].ID))
	}
	if len(report.Suspects)+len(report.Heads) > 0 {
		return cmdutil.Incomplete("nothing was parked: nothing shows that the service fails on one particular message. Its log says which:\n  " +
			strings.Join(cmdutil.WaysToSelect(report, p.suggestedCommand), "\n  "))
	}
	return cmdutil.Incomplete("nothing was parked: no suspect was found. To watch longer: " + p.suggestedCommand("park --dry-run --observe 1m"))
}

func describeChosen(report parking.Report) string {
	hasIDForEach := report.Count != 0 && report.Count == len(report.IDs)
	if report.Count > cmdutil.MaxShownSuspects || !hasIDForEach {
		return textfmt.Count(report.Count, "message")
	}
	return fmt.Sprintf("%s (%s)", textfmt.Count(report.Count, "message"), render.Printable(strings.Join(report.IDs, ", ")))
}

// suggestedCommand returns a command for the same queue, for the user to paste.
func (p *parkRun) suggestedCommand(words string, ids ...string) string {
	if p.Namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(p.Namespace)
	}
	return "holdfast " + words + " " + textfmt.ShellOperands(append([]string{p.request.Queue}, ids...)...)
}

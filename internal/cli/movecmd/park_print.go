package movecmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

func (p *parkRun) print(r parking.Report) {
	if !p.JSON() {
		p.PrintSuspects(r)
	}
	if len(r.Missing) > 0 && r.Count > 0 {
		p.Warnf("no waiting message has the id %s", textfmt.Or(r.Missing))
	}
	for _, warning := range r.Warnings {
		if !slices.Contains(p.warned, warning) {
			p.warned = append(p.warned, warning)
			p.Warnf("%s", warning)
		}
	}
}

func (p *parkRun) printDryRun(r parking.Report) {
	result := "would park " + describeChosen(r)
	switch {
	case r.MustStop && r.Count == 0:
		result = "would wait for the consumers to stop, and then show the message"
	case r.MustStop:
		result += ", once the consumers are stopped"
	case r.Count == 0:
		for line := range strings.SplitSeq(p.whyNothing(r).Error(), "\n") {
			p.Notef("%s", line)
		}
	}
	if r.Count > 0 {
		p.suggestOthers(r)
	}
	if !p.JSON() {
		fmt.Fprintln(p.Stdout, "dry run: "+result)
	}
}

// printNextSteps offers no replay of the healthy records: only a person knows whether their order matters.
func (p *parkRun) printNextSteps(r parking.Report) {
	replay := "replay " + r.ReplayFlags()
	if p.hasStore {
		replay += " --why fixed"
	}
	p.Notef("once the service is fixed:   %s", p.command(replay))
	for _, d := range r.Displaced {
		p.Notef("decide on %s:   %s", d.Describe(), p.command("parked --messages --group "+textfmt.ShellWord(d.Group)))
	}
}

func (p *parkRun) suggestOthers(r parking.Report) {
	if i := slices.IndexFunc(r.Suspects, func(s parking.Suspect) bool { return !s.Chosen }); i >= 0 {
		p.Notef("to choose suspects yourself, name them, as in:   %s", p.command("park", r.Suspects[i].ID))
	}
}

func (p *parkRun) whyNothing(r parking.Report) error {
	if r.Refusal != "" {
		return cmdutil.Usagef("nothing was parked: %s", cmdutil.WordRefusals(r.Refusal))
	}
	if p.request.Selects() {
		return cmdutil.Incomplete("nothing was parked: no message that was read matches. To list the suspects: " + p.command("park --dry-run"))
	}
	if len(r.Suspects)+len(r.Heads) > 0 {
		return cmdutil.Incomplete("nothing was parked: nothing shows that the service fails on one particular message. Its log says which:\n  " +
			strings.Join(cmdutil.WaysToSelect(r, p.command), "\n  "))
	}
	return cmdutil.Incomplete("nothing was parked: no suspect was found. To watch longer: " + p.command("park --dry-run --observe 1m"))
}

func describeChosen(r parking.Report) string {
	hasIDForEach := r.Count != 0 && r.Count == len(r.IDs)
	if r.Count > cmdutil.MaxShownSuspects || !hasIDForEach {
		return textfmt.Count(r.Count, "message")
	}
	return fmt.Sprintf("%s (%s)", textfmt.Count(r.Count, "message"), render.Printable(strings.Join(r.IDs, ", ")))
}

func (p *parkRun) command(words string, ids ...string) string {
	if p.Namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(p.Namespace)
	}
	return "holdfast " + words + " " + textfmt.ShellOperands(append([]string{p.request.Queue}, ids...)...)
}

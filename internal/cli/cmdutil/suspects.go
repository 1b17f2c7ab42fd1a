package cmdutil

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// MaxShownSuspects is how many suspects the text output has.
const MaxShownSuspects = 10

// NewParker works on the command's broker. accepted are the values of --accept-risk.
func (r *Runtime) NewParker(b app.Broker, api *ManagementFlags, accepted []string) (parking.Parker, error) {
	checker, err := r.NewCopyChecker(b, api, moves.Config{}, accepted)
	return parking.Parker{Checker: checker, Show: r.WithoutHidden}, err
}

// WithoutHidden returns m as the command may show it.
func (r *Runtime) WithoutHidden(m *broker.Stored) *broker.Stored { return r.Hiding().Stored(m) }

// PrintSuspects writes what a look has found, as text.
func (r *Runtime) PrintSuspects(report parking.Report) {
	for _, text := range report.Evidence {
		fmt.Fprintln(r.Stdout, r.Heading(render.Printable(report.Queue+": "+text)))
	}
	r.printSome(report.Suspects, func(s parking.Suspect) string { return s.Label() + " suspect" })
	r.printSome(report.Heads, func(parking.Suspect) string { return "first uncommitted record" })
	if len(report.Suspects)+len(report.Heads) > 0 {
		fmt.Fprintln(r.Stdout)
	}
	for _, text := range report.Doubts {
		fmt.Fprintln(r.Stdout, "not sure: "+render.Printable(text))
	}
}

func (r *Runtime) printSome(messages []parking.Suspect, label func(parking.Suspect) string) {
	for i, s := range messages {
		if i == MaxShownSuspects {
			fmt.Fprintf(r.Stdout, "\nand %d more (--output json lists all)\n", len(messages)-i)
			return
		}
		fmt.Fprintf(r.Stdout, "\n%s %s%s\n", label(s), render.Printable(s.ID), render.Printable(render.UnlessZero(": ", s.Why)))
		details := render.Details{W: r.Stdout}
		details.Field("type", s.Name)
		details.Field("key", s.Key)
		details.Field("body", strings.Join(strings.Fields(s.Body), " "))
	}
}

// WaysToSelect returns the commands for a report that shows messages and has chosen none. command adds the queue.
// Only a message that is shown alone gets a command of its own: the first of several is no better than the others.
func WaysToSelect(report parking.Report, command func(words string, ids ...string) string) (lines []string) {
	shown := slices.Concat(report.Suspects, report.Heads)
	if len(shown) == 1 {
		lines = append(lines, "if it fails on this one:  "+command("park", shown[0].ID))
	}
	if strings.Contains(shown[0].ID, "@") {
		lines = append(lines, "by the offset in its log: "+command("park", "PARTITION@OFFSET"))
	} else {
		lines = append(lines, "by any of its ids:        "+command("park", "ID"))
	}
	return append(lines, "by a filter:              "+command("park --filter body.FIELD=VALUE"))
}

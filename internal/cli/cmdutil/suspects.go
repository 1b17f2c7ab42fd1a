package cmdutil

import (
	"fmt"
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
	gate, err := r.NewCopyGate(b, api, moves.Config{}, accepted)
	return parking.Parker{Gate: gate, Show: r.WithoutHidden}, err
}

// WithoutHidden returns m as the command may show it.
func (r *Runtime) WithoutHidden(m *broker.Stored) *broker.Stored { return r.Hiding().Stored(m) }

// PrintSuspects writes what a look has found, as text.
func (r *Runtime) PrintSuspects(report parking.Report) {
	for _, text := range report.Evidence {
		fmt.Fprintln(r.Stdout, r.Heading(render.Printable(report.Queue+": "+text)))
	}
	for i, s := range report.Suspects {
		if i == MaxShownSuspects {
			fmt.Fprintf(r.Stdout, "\nand %d more (--output json lists all)\n", len(report.Suspects)-i)
			break
		}
		fmt.Fprintf(r.Stdout, "\n%s suspect %s%s\n", s.Label(), render.Printable(s.ID), render.Printable(render.UnlessZero(": ", s.Why)))
		details := render.Details{W: r.Stdout}
		details.Field("type", s.Name)
		details.Field("key", s.Key)
		details.Field("body", strings.Join(strings.Fields(s.Body), " "))
	}
	if len(report.Suspects) > 0 {
		fmt.Fprintln(r.Stdout)
	}
	for _, text := range report.Doubts {
		fmt.Fprintln(r.Stdout, "not sure: "+render.Printable(text))
	}
}

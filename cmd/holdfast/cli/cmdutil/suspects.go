package cmdutil

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// A consumer without Holdfast may fail on the same message for ever, which blocks its queue. A "suspect" is a message
// that may be the cause. holdfast parked shows the suspects, and holdfast park moves one to the queue's parked
// messages. This file has what the two commands share.

// MaxShownSuspects is the most suspects that the text output lists.
const MaxShownSuspects = 10

// NewParker returns a parker, which finds and parks the suspects on b. acceptedRisks are the values of --accept-risk.
func (r *Runtime) NewParker(b app.Broker, api *ManagementFlags, acceptedRisks []string) (parking.Parker, error) {
	checker, err := r.NewCopyChecker(b, api, moves.Config{}, acceptedRisks)
	return parking.Parker{Checker: checker, Show: r.WithoutHidden}, err
}

// WithoutHidden returns m with its secrets masked, as the command may show it.
func (r *Runtime) WithoutHidden(m *broker.Stored) *broker.Stored { return r.Hiding().Stored(m) }

// PrintSuspects writes a report as text: what the consumer was seen to do, the messages, and why the result may be
// incomplete.
func (r *Runtime) PrintSuspects(report parking.Report) {
	for _, text := range report.Evidence {
		fmt.Fprintln(r.Stdout, r.Heading(render.Printable(report.Queue+": "+text)))
	}
	r.printSuspectList(report.Suspects, func(s parking.Suspect) string {
		if report.InPlace {
			return "failed record"
		}
		return s.Label() + " suspect"
	})
	// Heads are the next records of a Kafka group that does not seem to fail on them.
	r.printSuspectList(report.Heads, func(parking.Suspect) string { return "first uncommitted record" })
	if len(report.Suspects)+len(report.Heads) > 0 {
		fmt.Fprintln(r.Stdout)
	}
	for _, whyIncomplete := range report.Doubts {
		fmt.Fprintln(r.Stdout, "not sure: "+render.Printable(whyIncomplete))
	}
}

func (r *Runtime) printSuspectList(messages []parking.Suspect, label func(parking.Suspect) string) {
	for i, s := range messages {
		if i == MaxShownSuspects {
			fmt.Fprintf(r.Stdout, "\nand %d more (--output json lists all)\n", len(messages)-i)
			return
		}
		fmt.Fprintf(r.Stdout, "\n%s %s%s\n", label(s), render.Printable(s.ID), render.Printable(render.UnlessZero(": ", s.Why)))
		details := render.Details{W: r.Stdout}
		details.Field("type", s.Name)
		details.Field("key", s.Key)
		details.Field("error", s.Error)
		details.Field("body", strings.Join(strings.Fields(s.Body), " "))
	}
}

// WaysToSelect suggests command lines with which the user can choose a message to park. report must show at least one
// message. command builds a line from a command's words and message ids, and adds the queue.
//
// It suggests an actual id only if the report shows a single message. Of several, the first is no more likely to be the
// cause than the others.
func WaysToSelect(report parking.Report, command func(words string, ids ...string) string) (lines []string) {
	shown := slices.Concat(report.Suspects, report.Heads)
	if len(shown) == 1 {
		lines = append(lines, "if it fails on this one:  "+command("park", shown[0].ID))
	}
	if strings.Contains(shown[0].ID, "@") { // a Kafka record
		lines = append(lines, "by the offset in its log: "+command("park", "PARTITION@OFFSET"))
	} else {
		lines = append(lines, "by any of its ids:        "+command("park", "ID"))
	}
	return append(lines, "by a filter:              "+command("park --filter body.FIELD=VALUE"))
}

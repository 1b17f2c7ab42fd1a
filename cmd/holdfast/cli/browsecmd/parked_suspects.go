package browsecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// A consumer may fail on one message again and again. Such a message, a suspect, blocks the consumer and reaches no
// failure queue, so a list of those queues alone would say that all is well. holdfast parked therefore also watches the
// named queues for a moment, and suggests holdfast park, which moves a suspect out of the way.

// findSuspects returns a report for each named queue whose consumers may be blocked. It does not look if a filter is
// given, except for --replay-id: a replay's copies may block their consumer instead of failing again.
func findSuspects(ctx context.Context, session *queuesession.Session, req *parkedRequest) (found []parking.Report, warnings queuesession.Notices) {
	r := session.Runtime
	driver := session.Driver
	isWanted := !req.isFiltered() || len(req.selection.ReplayIDs) > 0
	if req.groupsOnly || !isWanted || !parking.Supports(driver) {
		return nil, nil
	}
	checker := moves.New(moves.Config{Driver: driver, Rules: r.QueueRules(driver, &session.Flags.Management)})
	parker := parking.Parker{Checker: checker, Show: r.WithoutHidden}
	sources, err := resolve.WithGroups(ctx, driver, req.sources) // Expands a topic to its consumer groups.
	if err != nil {
		warnings.Warnf("some groups may be blocked, and were not looked at: %v", err)
	}
	for _, queue := range sources {
		if report := parker.Look(ctx, queue, parking.DefaultObserve); !report.IsEmpty() {
			found = append(found, report)
		}
	}
	return found, warnings
}

// suspectsLine is a report in --output json.
type suspectsLine struct {
	Type string `json:"type"` // always "suspects"
	parking.Report
}

// printSuspects prints the reports as text or as JSON.
func printSuspects(session *queuesession.Session, reports []parking.Report) (err error) {
	r := session.Runtime
	for _, report := range reports {
		if r.JSON() {
			err = errors.Join(err, r.EmitJSON(suspectsLine{Type: "suspects", Report: report}))
			continue
		}
		if mayBeBlocked(report) {
			fmt.Fprintf(r.Stdout, "\nthe consumers of %s may be failing on a message that is not parked\n", render.Printable(report.Queue))
			r.PrintSuspects(report)
		}
		adviseOnSuspects(session, report).Print(r)
	}
	return err
}

// mayBeBlocked reports whether the report has signs of a blocked consumer. It has none if it lists only doubts, or
// Kafka records that may just be slow (its Heads).
func mayBeBlocked(report parking.Report) bool { return len(report.Evidence)+len(report.Suspects) > 0 }

// adviseOnSuspects returns the commands that park a suspect or look closer, or else why the report is inconclusive.
func adviseOnSuspects(session *queuesession.Session, report parking.Report) (notices queuesession.Notices) {
	command := func(words string, ids ...string) string {
		return newCommandBuilder(session).withConsent(words, append([]string{report.Queue}, ids...)...)
	}
	needsChoice := len(report.Suspects) > 0 && len(report.IDs) == 0 // IDs are the suspects that park would choose.
	onRabbitMQ := session.Catalog.Topology != nil
	// Doubts say why the report may be incomplete. The last two cases rely on it having one.
	switch {
	case needsChoice && !onRabbitMQ: // On RabbitMQ, park itself lists more suspects to choose from.
		for _, line := range cmdutil.WaysToSelect(report, command) {
			notices.Notef("%s", line)
		}
	case mayBeBlocked(report):
		notices.Notef("park it:       %s", command("park"))
		notices.Notef("watch longer:  %s", command("park --dry-run --observe 1m"))
	case len(report.Heads) > 0:
		oldest := report.Heads[0]
		notices.Notef("%s has not committed %s yet: %s", render.Printable(report.Queue), render.Printable(oldest.ID), oldest.Why)
		notices.Notef("%s. To look closer: %s", report.Doubts[0], command("park --dry-run"))
	default:
		notices.Warnf("%s: %s", report.Queue, report.Doubts[0])
	}
	return notices
}

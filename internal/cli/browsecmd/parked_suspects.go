package browsecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// findSuspects looks for messages that still block the named queues, and so are in no failure queue.
func (l *parkedListing) findSuspects(ctx context.Context) (found []parking.Report) {
	b := l.session.Driver
	if l.CSV() || l.groupsOnly || !l.asksForLiveFailures() || !parking.Supports(b) {
		return nil
	}
	checker := moves.New(moves.Config{Driver: b, Rules: l.QueueRules(b, &l.where.Management)})
	parker := parking.Parker{Checker: checker, Show: l.WithoutHidden}
	sources, err := resolve.WithGroups(ctx, b, l.queues)
	if err != nil {
		l.Warnf("some groups may be blocked, and were not looked at: %v", err)
	}
	for _, queue := range sources {
		if report := parker.Look(ctx, queue, parking.DefaultObserve); !report.IsEmpty() {
			found = append(found, report)
		}
	}
	return found
}

// asksForLiveFailures includes a replay's copies, which may block their consumer instead of failing again.
func (l *parkedListing) asksForLiveFailures() bool {
	return l.selection.Empty() || len(l.selection.ReplayIDs) > 0
}

// suspectsLine is in --output json.
type suspectsLine struct {
	Type string `json:"type"` // always "suspects"
	parking.Report
}

func (l *parkedListing) printSuspects(reports []parking.Report) (err error) {
	for _, report := range reports {
		if l.JSON() {
			err = errors.Join(err, l.EmitJSON(suspectsLine{"suspects", report}))
			continue
		}
		command := func(words string, ids ...string) string {
			return l.brokerCommand(words, append([]string{report.Queue}, ids...))
		}
		switch {
		case len(report.Evidence)+len(report.Suspects) > 0:
			l.adviseParking(report, command)
		case len(report.Heads) > 0:
			oldest := report.Heads[0]
			l.Notef("%s has not committed %s yet: %s", render.Printable(report.Queue), render.Printable(oldest.ID), oldest.Why)
			l.Notef("%s. To look closer: %s", report.Doubts[0], command("park --dry-run"))
		default:
			l.Warnf("%s: %s", report.Queue, report.Doubts[0])
		}
	}
	return err
}

func (l *parkedListing) adviseParking(report parking.Report, command func(words string, ids ...string) string) {
	fmt.Fprintf(l.Stdout, "\nthe consumers of %s may be failing on a message that is not parked\n", render.Printable(report.Queue))
	l.PrintSuspects(report)
	if len(report.IDs) == 0 && len(report.Suspects) > 0 && l.session.Catalog.Topology == nil { // on RabbitMQ, park lists more suspects
		for _, line := range cmdutil.WaysToSelect(report, command) {
			l.Notef("%s", line)
		}
		return
	}
	l.Notef("park it:       %s", command("park"))
	l.Notef("watch longer:  %s", command("park --dry-run --observe 1m"))
}

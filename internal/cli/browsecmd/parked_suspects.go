package browsecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// findSuspects looks for messages that still block the named queues, and so are in no failure queue.
func (l *parkedListing) findSuspects(ctx context.Context) (found []parking.Report) {
	b := l.location.Broker.Broker
	if l.CSV() || l.groupsOnly || !l.selection.Empty() || !parking.Supports(b) {
		return nil
	}
	gate := moves.New(moves.Config{Driver: b, Rules: l.QueueRules(b, &l.location.Management)})
	parker := parking.Parker{Gate: gate, Show: l.WithoutHidden}
	for _, queue := range l.queues {
		if report := parker.Look(ctx, queue, parking.DefaultObserve); !report.IsEmpty() {
			found = append(found, report)
		}
	}
	return found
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
		if len(report.Evidence)+len(report.Suspects) == 0 {
			l.Warnf("%s: %s", report.Queue, report.Doubts[0])
			continue
		}
		fmt.Fprintf(l.Stdout, "\nthe consumers of %s may be failing on a message that is not parked\n", render.Printable(report.Queue))
		l.PrintSuspects(report)
		l.Notef("park it:       %s", l.brokerCommand("park", []string{report.Queue}))
		l.Notef("watch longer:  %s", l.brokerCommand("park --dry-run --observe 1m", []string{report.Queue}))
	}
	return err
}

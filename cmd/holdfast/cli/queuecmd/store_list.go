package queuecmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// list prints the state of each queue that holdfast serve watches, from the failure store.
func (f *queueFlags) list(ctx context.Context, store *storesession.Session, _ []string) error {
	all, err := f.statuses(ctx, store)
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, dueFirst)
	table := render.Table{Headers: []string{"QUEUE", "BROKER", "TEAM", "STATE", "WAIT", "LIMIT", "WAITING", "FAILED", "DONE/MIN", "FAILURES/MIN", "WHY"}}
	for _, s := range all {
		// The column WHY has the warnings and settings of a healthy queue, and otherwise the reason for its state.
		why := slices.Concat(s.Warnings, s.Control.Settings())
		if !s.State.Well() {
			why = []string{s.Reason}
		}
		if s.Due && s.Advice != "" {
			why = []string{s.Reason + ". " + s.Advice}
		}
		table.AddRow(s.Queue, s.Broker, s.Team, stateText(&s), waitText(s.WaitSeconds), waitText(s.MaxWaitSeconds),
			queuesession.CountText(s.Backlog), s.FailedText(), queuesession.CountText(s.DonePerMinute), queuesession.CountText(s.FailedPerMinute), strings.Join(why, "; "))
		store.EmitIfJSON(struct {
			storesession.LineType
			queuestate.Status
		}{LineType: storesession.LineType{Type: "queue"}, Status: s})
	}
	store.PrintRows(table, "WHY")
	if !store.Snapshot.Served {
		store.Warnf("no holdfast serve is running, so nothing follows the queues")
	}
	if len(all) == 0 {
		return cmdutil.Incomplete("no state is known: no serve has looked at such a queue yet")
	}
	return nil
}

// statuses returns the watched queues, or those on the broker of --on.
func (f *queueFlags) statuses(ctx context.Context, store *storesession.Session) ([]queuestate.Status, error) {
	if store.BrokerURL != "" {
		return nil, cmdutil.Usagef("this command asks the failure store, and takes no --broker: choose a broker with --on NAME")
	}
	all, err := store.Sources.List(ctx)
	return slices.DeleteFunc(all, func(s queuestate.Status) bool { return f.brokerName != "" && s.Broker != f.brokerName }), err
}

// dueFirst sorts the queues whose state has become an incident before the others.
func dueFirst(a, b queuestate.Status) int {
	switch {
	case a.Due == b.Due:
		return 0
	case a.Due:
		return -1
	}
	return 1
}

// stateText returns a queue's state, and says whether it raises an alarm. A state is due once it has become an
// incident.
func stateText(s *queuestate.Status) string {
	switch {
	case !s.Watched:
		return s.State.Label() + " (not watched)"
	case slices.Contains(s.Control.Muted, s.State): // A person has muted it.
		return s.State.Label() + " (muted)"
	case s.Muted && !s.State.Well(): // serve is silent by itself, as for a queue without a known service.
		return s.State.Label() + " (no alarm)"
	case s.Due:
		return s.State.Label() + " (due)"
	}
	return s.State.Label()
}

// waitText shows an unknown wait, which is negative, as a question mark.
func waitText(seconds int64) string {
	if seconds < 0 {
		return "?"
	}
	return textfmt.Age(time.Duration(seconds) * time.Second)
}

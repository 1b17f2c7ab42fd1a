package queuecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storecmd"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// noteCoverage says if a console shows only the user's part of a drained queue.
func (f *locationFlags) noteCoverage(r *cmdutil.Runtime, p failures.Place) {
	if storecmd.CoverageOf(f.broker.store, p) == storecmd.CoversPart {
		gap := queues.Gap{Queue: p.Queue, Why: "your role shows only the messages of your queues"}
		r.Warnf("%s", gap)
		f.gaps = append(f.gaps, gap)
	}
}

func (v *storeBackedBroker) noteMasked(m *broker.Stored) {
	if storecmd.IsMasked(m) && !v.masked {
		v.masked = true
		v.r.Warnf("the console hides some values of these messages, and a filter does not see those")
	}
}

// scanError is the result of a scan of stored messages.
func (v *storeBackedBroker) scanError(p *failures.Place, err error) error {
	switch {
	case errors.Is(err, errStopScan):
		return nil
	case errors.Is(err, store.ErrRefused) && v.store.Remote():
		return fmt.Errorf("%w\na filter works within your role: %s", err, v.store.Command("messages", storecmd.QueueFilter(p)))
	}
	return err
}

// readsContent reports whether a mask can change what s selects.
func readsContent(s triage.Selection) bool {
	return s.Filter.String() != "" || s.Error != "" || len(s.Groups)+len(s.Headers)+len(s.Fields) > 0
}

// entryOf marks a message that lacks hidden values, so that import and try refuse its line.
func entryOf(m *broker.Stored, show triage.Detail) triage.Entry {
	e := triage.NewEntry(m, show)
	if storecmd.IsMasked(m) {
		e.Type = "message_without_hidden_values"
	}
	return e
}

// exportThroughConsole lets the console export the stored messages of some queues, so that it checks the role and logs it.
// If it returns false and nil, the command goes on at the broker.
func (f *exportFlags) exportThroughConsole(ctx context.Context, names []string) (done bool, err error) {
	v := f.location.broker
	selection, err := f.selector.selection()
	if err != nil || v.store == nil || !v.store.Remote() {
		return false, err
	}
	places, others, err := v.queuesInStore(ctx, names, len(names) > 0 || f.location.from != "")
	if err != nil {
		return false, err
	}
	w := moveRequest{queues: names, selector: f.selector}
	numbers, err := v.selectedNumbers(ctx, places, selection, w)
	if err != nil || len(numbers) == 0 {
		return false, err
	}
	selected, advice := v.equivalentPlan(ctx, places, numbers, selection, w)
	if selected == "" {
		return false, cmdutil.Incomplete("nothing was exported: " + advice)
	}
	if err := f.exportStored(ctx, v.store, selected); err != nil {
		return true, err
	}
	if others {
		return true, cmdutil.Incomplete("this has only stored messages: for those that are still in a queue, run your command with --no-store")
	}
	return true, f.location.checkComplete()
}

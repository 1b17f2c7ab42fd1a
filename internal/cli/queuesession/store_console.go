package queuesession

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// noteCoverage says if a console shows only the user's part of a drained queue.
func (f *Location) noteCoverage(r *cmdutil.Runtime, p failures.Place) {
	if f.Broker.Store.Scope.Coverage(p) == storesession.CoversPart {
		gap := queues.Gap{Queue: p.Queue, Why: "your role shows only the messages of your queues"}
		r.Warnf("%s", gap)
		f.Coverage.Gaps = append(f.Coverage.Gaps, gap)
	}
}

func (v *Broker) noteMasked(m *broker.Stored) {
	if storebackend.IsMasked(m) && !v.masked {
		v.masked = true
		v.Runtime.Warnf("the console hides some values of these messages, and a filter does not see those")
	}
}

// scanError is the result of a scan of stored messages.
func (v *Broker) scanError(p *failures.Place, err error) error {
	switch {
	case errors.Is(err, ErrStopScan):
		return nil
	case errors.Is(err, store.ErrRefused) && v.Store.Remote():
		return fmt.Errorf("%w\na filter works within your role: %s", err, v.Store.Command("messages", storebackend.QueueFilter(p)))
	}
	return err
}

// readsContent reports whether a mask can change what s selects.
func readsContent(s triage.Selection) bool {
	return s.Filter.String() != "" || s.Error != "" || len(s.Groups)+len(s.Headers)+len(s.Fields) > 0
}

// EntryOf marks a message that lacks hidden values, so that import and try refuse its line.
func EntryOf(r *cmdutil.Runtime, m *broker.Stored, show triage.Detail) triage.Entry {
	e := r.Hiding().Entry(m, show)
	if storebackend.IsMasked(m) {
		e.Type = "message_without_hidden_values"
	}
	return e
}

// ExportThroughConsole lets the console export the stored messages of some queues, so that it checks the role and logs it.
// If it returns false and nil, the command goes on at the broker.
func (v *Broker) ExportThroughConsole(ctx context.Context, names []string, selector Selector, export StoreAction) (done bool, err error) {
	selection, err := selector.Selection()
	if err != nil || v.Store == nil || !v.Store.Remote() {
		return false, err
	}
	places, others, err := v.queuesInStore(ctx, names, len(names) > 0 || v.Location.Flags.From != "")
	if err != nil {
		return false, err
	}
	w := MoveRequest{Queues: names, Selector: selector}
	numbers, err := v.selectedNumbers(ctx, places, selection, &w)
	if err != nil || len(numbers) == 0 {
		return false, err
	}
	selected, advice := v.equivalentPlan(ctx, places, numbers, selection, w)
	if selected == "" {
		return false, cmdutil.Incomplete("nothing was exported: " + advice)
	}
	if err := export(ctx, v.Store, selected); err != nil {
		return true, err
	}
	if len(others) > 0 {
		return true, cmdutil.Incomplete("this has only stored messages: for those that are still in a queue, run your command with --no-store")
	}
	return true, v.Location.Coverage.CheckComplete()
}

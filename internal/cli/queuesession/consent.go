package queuesession

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// WithLook opens the broker for a command that reads queues, and then reports what its reads have cost.
func (f *Location) WithLook(ctx context.Context, r *cmdutil.Runtime, do func(app.Broker) error) error {
	return r.WithBroker(ctx, f.Shared, func(b app.Broker) error {
		end := readcost.Begin(ctx, !f.ReadsAll)
		err := do(b)
		outlooks, unfinished := end()
		for _, outlook := range outlooks {
			r.Warnf("%s", outlook)
		}
		if unfinished != nil {
			return errors.Join(err, cmdutil.Incomplete(unfinished.Error()))
		}
		return err
	})
}

// DepthWithConsent counts the messages in p. It warns if browsing them has side effects, and asks where they may reach
// a delivery limit.
func (f *Location) DepthWithConsent(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	q, err := readcost.Inspect(ctx, s, p.Queue)
	if isInStoreError(err) {
		return q.Depth, err
	}
	if errors.Is(err, broker.ErrMissing) && f.hasSearchedForDeadLetters(r) {
		err = fmt.Errorf("%w, and no dead-letter queue was found", broker.ErrMissing) // the driver would say to declare it
	}
	if err != nil {
		return q.Depth, fmt.Errorf("%s: %w%s", p.Queue, err, f.missingHint(ctx, r, p.Queue, err))
	}
	f.countHidden(ctx, r, &q, f.APIInfo(ctx, r, p.Queue))
	if q.Empty() || readcost.LookOf(ctx).Accepts(p.Queue) {
		return q.Depth, nil
	}
	cost := f.costOfNamed(ctx, q)
	f.warnOfCost(r, p.Queue, cost)
	emptiesOwnQueue := f.TakesAll && cost.Kind == readcost.OwnQueue && p.Of == ""
	if cost.NeedsConsent() && !emptiesOwnQueue {
		if err := f.askForConsent(ctx, r, q.Messages, cost); err != nil {
			return q.Depth, err
		}
	}
	readcost.LookOf(ctx).Accept(p.Queue)
	return q.Depth, nil
}

func (f *Location) askForConsent(ctx context.Context, r *cmdutil.Runtime, messages int, cost readcost.Cost) error {
	switch {
	case f.AcceptCharge:
		return nil
	case !r.StdinTerminal || r.Yes:
		// --yes is not enough: it agrees to the command, not to this side effect.
		return cmdutil.Usagef("%s", cost.WithCure("nothing was looked at: give --allow-side-effects to accept that"))
	case cost.Cure != "":
		r.Notef("to make reading safe, %s", cost.Cure)
	}
	err := r.Confirm(ctx, "Look at %d messages anyway?", messages)
	f.AcceptCharge = err == nil // to ask once is enough
	return err
}

// costOfNamed asks what a queue is for only if that matters, because it may search a whole account.
func (f *Location) costOfNamed(ctx context.Context, q readcost.Queue) readcost.Cost {
	if chosen, found := f.Named.chosen[q.Name]; found {
		return q.Cost(ctx, chosen.ReadKind())
	}
	if f.From == "" {
		return q.Cost(ctx, f.Describe(q.Name).ReadKind())
	}
	cost := q.Cost(ctx, readcost.AnyQueue)
	matters := cost.Level != q.Cost(ctx, readcost.DeadLetters).Level
	if matters && f.Catalog != nil && (!f.AcceptCharge || queuename.Unmistakable(q.Name)) {
		return q.Cost(ctx, f.Catalog.Describe(ctx, q.Name).ReadKind())
	}
	return cost
}

// warnOfCost speaks once for each queue.
func (f *Location) warnOfCost(r *cmdutil.Runtime, queue string, cost readcost.Cost) {
	read := f.readOf(queue)
	switch {
	case read.cost.Level != readcost.Free:
	case cost.Warning() != "":
		r.Warnf("browsing %s has a side effect: %s", queue, cost.Warning())
	case cost.Level == readcost.CostsIfCut && cost.Unknown != "":
		r.Notef("%s: its delivery limit could not be checked: %s", queue, cost.Unknown)
	}
	read.cost = cost
}

// IsCostly reports whether each scan of a queue that was counted brings its messages closer to a limit.
func (f *Location) IsCostly(queue string) bool { return f.readOf(queue).cost.Level == readcost.Costs }

// maxPreviewUnasked is the longest queue that a command reads twice for a preview that nobody has to confirm.
const maxPreviewUnasked = 1000

// MayPreview reports whether a move should read a queue beforehand, only to show its errors. Call it after the count.
func (f *Location) MayPreview(r *cmdutil.Runtime, queue string, depth broker.Depth) bool {
	if r.JSON() || !f.readOf(queue).cost.AllowsExtraRead() {
		return false
	}
	isAsked := r.StdinTerminal && !r.Yes
	return isAsked || !depth.Approximate && depth.Messages <= maxPreviewUnasked // where counts are approximate, reads are billed
}

// NoPermission is the reason for skipping a queue that the user may not read.
const NoPermission = "your user has no permission for it"

// BrowseForbidden reports whether browsing a discovered queue failed for lack of permission. RabbitMQ
// 3 tells every user the depth, and refuses only to deliver.
func BrowseForbidden(w queues.FailureQueue, err error) bool {
	return w.Role != "" && cmdutil.IsAny(err, broker.ErrPermission)
}

// DepthOfDiscovered counts the messages of a discovered queue, or of the one in --from. why is set if
// the queue cannot be browsed, or needs consent. With --allow-side-effects it warns and continues.
func (f *Location) DepthOfDiscovered(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, w queues.FailureQueue) (depth broker.Depth, why string, err error) {
	if w.Role == "" {
		depth, err = f.DepthWithConsent(ctx, r, s, triage.Place{Queue: w.Name})
		return depth, "", err
	}
	q, err := f.inspectFound(ctx, r, s, w)
	switch {
	case cmdutil.IsAny(err, broker.ErrMissing): // gone since
		return broker.Depth{}, "", nil
	case cmdutil.IsAny(err, broker.ErrPermission) && (w.Messages > 0 || !w.Counted):
		return broker.Depth{Messages: w.Messages}, NoPermission, nil
	case cmdutil.IsAny(err, broker.ErrPermission):
		f.Gaps = append(f.Gaps, queues.Gap{Queue: w.Name, Why: NoPermission + ". Some seconds ago it was empty"})
		return broker.Depth{}, "", nil
	case err != nil:
		return q.Depth, "", err
	}
	f.countHidden(ctx, r, &q, w)
	if q.Empty() {
		return q.Depth, "", nil
	}
	return q.Depth, f.admitDiscovered(ctx, r, q, w), nil
}

// admitDiscovered returns the reason for skipping a queue, or warns of its side effects.
func (f *Location) admitDiscovered(ctx context.Context, r *cmdutil.Runtime, q readcost.Queue, w queues.FailureQueue) (why string) {
	const (
		consumed = "somebody consumes it, and browsing takes its messages away for a moment"
		advice   = "; --allow-side-effects browses anyway"
	)
	cost := q.Cost(ctx, w.ReadKind())
	isConsumed := w.Role == queues.RoleDead && q.Consumers > 0
	switch {
	case cost.NeedsConsent() && !f.AcceptCharge:
		return cost.WithCure(cost.Warning() + advice)
	case isConsumed && !f.AcceptCharge:
		return consumed + advice
	case w.Role == queues.RoleHold && cost.Delays && !f.AcceptCharge: // the hold would end late
		return cost.Warning() + advice
	case isConsumed:
		r.Warnf("browsing %s has a side effect: %s", w.Name, consumed)
	}
	f.warnOfCost(r, w.Name, cost)
	if isConsumed || cost.NeedsConsent() {
		f.SideEffectAccepted[w.Name] = true
		readcost.LookOf(ctx).Accept(w.Name)
	}
	return ""
}

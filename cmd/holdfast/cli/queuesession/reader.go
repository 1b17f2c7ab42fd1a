package queuesession

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Reader prepares the scan of a failure queue. It counts the messages, warns of side effects, and asks for consent
// where consent.go says so. It prints those warnings itself, because they must come before its question.
//
// Its methods take the broker to count on: the driver for a move, or [Broker] to include the failure store.
// A named queue is one that the user has asked for, and a discovered one was found by a search.
type Reader struct {
	// AllowsSideEffects begins as --allow-side-effects. A yes to a question sets it, so that the user is asked once.
	AllowsSideEffects bool

	// AsksAboutDiscovered makes it ask a person before it skips a discovered queue whose reads count as deliveries.
	// Otherwise only a named queue gets a question.
	AsksAboutDiscovered bool

	// ReadWithSideEffects has the discovered queues that were read only because the user had agreed.
	ReadWithSideEffects map[string]bool

	runtime  *cmdutil.Runtime
	broker   *Broker
	queues   *FailureQueues
	holds    *contents.Holds
	coverage *Coverage

	hasAskedAboutDiscovered bool
}

// Count counts the messages in a place that the user has asked for. It returns an error if reading them needs consent,
// and the user does not give it.
func (r *Reader) Count(ctx context.Context, from broker.Sifter, place triage.Place, intent Intent) (broker.Depth, error) {
	q, err := readcost.Inspect(ctx, from, place.Queue)
	if IsInStoreError(err) {
		return q.Depth, err
	}
	if err != nil {
		return q.Depth, r.queues.wrapCountError(ctx, r.runtime, place, err)
	}
	r.coverage.countHidden(ctx, &q, r.queues.statisticsOf(ctx, place.Queue)).Print(r.runtime)
	if q.Empty() || readcost.SessionOf(ctx).Accepts(place.Queue) { // An earlier count may have settled the consent.
		return q.Depth, nil
	}
	cost := r.costOfNamed(ctx, q)
	r.coverage.recordCost(place.Queue, cost).Print(r.runtime)
	if needsConsent(cost, place, intent) {
		if err := r.askForConsent(ctx, fmt.Sprintf("Read %d messages anyway?", q.Messages), cost); err != nil {
			return q.Depth, err
		}
	}
	readcost.SessionOf(ctx).Accept(place.Queue)
	return q.Depth, nil
}

// CountAndCheck is [Reader.Count] with the checks that come before acting on messages. ids are those of --id.
//
//   - It warns if another client is reading the queue.
//   - Before a removal, it refuses a queue that may have live work.
//   - It refuses a position such as #1 while another client has unacknowledged messages. A scan does not see those, so
//     the position would select a message further back.
func (r *Reader) CountAndCheck(ctx context.Context, from broker.Sifter, place triage.Place, intent Intent, ids ...string) (broker.Depth, error) {
	depth, err := r.Count(ctx, from, place, intent)
	if err != nil {
		return depth, err
	}
	r.coverage.RecordOtherReaders(place.Queue, depth.Consumers).Print(r.runtime)
	if intent != Browse {
		if err := r.refuseLiveWork(ctx, from, place, depth); err != nil {
			return depth, err
		}
	}
	hasOtherReaders := depth.Consumers+r.coverage.Hidden(place.Queue) > 0
	if depth.Messages > 0 && hasOtherReaders && slices.ContainsFunc(ids, IsPosition) {
		return depth, cmdutil.Incomplete("nothing was done in " + place.Queue + ": while somebody else has unacknowledged messages, a position may be another message's. " +
			"Name the message by its id, or wait and look again with peek")
	}
	return depth, nil
}

// refuseLiveWork reads a queue that was chosen only for its name, such as orders.failed. It returns an error if a
// message there has no record of a failure, because the queue may then be a work queue.
func (r *Reader) refuseLiveWork(ctx context.Context, from broker.Sifter, place triage.Place, depth broker.Depth) error {
	q, isChosen := r.queues.Named.chosen[place.Queue]
	if !isChosen || !q.Doubtful() || depth.Empty() {
		return nil
	}
	_, err := triage.List(ctx, from, place, triage.ListOptions{Window: triage.WindowOf(depth)}, func(m *broker.Stored) error {
		return queues.CheckTaking(q, !LacksFailureRecord(m))
	})
	if live, isLive := errors.AsType[*queues.LiveWorkError](err); isLive {
		return cmdutil.Incomplete(fmt.Sprintf("nothing was done in %v. If they have failed, name the queue with --from %s", live, textfmt.ShellWord(place.Queue)))
	}
	return err
}

// costOfNamed returns the cost of reading q. That can depend on whether q is a work queue or a dead-letter queue. For
// the queue of --from, finding out may take a search of a whole cloud account, so it does that only if it matters.
func (r *Reader) costOfNamed(ctx context.Context, q readcost.Queue) readcost.Cost {
	if chosen, isChosen := r.queues.Named.chosen[q.Name]; isChosen {
		return q.Cost(ctx, chosen.ReadKind())
	}
	if r.queues.Named.From == "" {
		return q.Cost(ctx, r.queues.Describe(q.Name).ReadKind())
	}
	cost := q.Cost(ctx, readcost.AnyQueue)
	kindMatters := cost.Level != q.Cost(ctx, readcost.DeadLetters).Level
	// If the user has agreed to side effects anyway, only a name such as orders.dlq is looked up.
	isWorthLookup := !r.AllowsSideEffects || queuename.Unmistakable(q.Name)
	if catalog := r.queues.catalog; kindMatters && catalog != nil && isWorthLookup {
		return q.Cost(ctx, catalog.Describe(ctx, q.Name).ReadKind())
	}
	return cost
}

func (r *Reader) askForConsent(ctx context.Context, question string, cost readcost.Cost) error {
	if r.AllowsSideEffects {
		return nil
	}
	if !CanAsk(r.runtime) {
		return cmdutil.Usagef("%s", cost.WithRemedy("nothing was looked at: give --allow-side-effects to accept that"))
	}
	if cost.Cure != "" {
		r.runtime.Notef("to make reading safe, %s", cost.Cure)
	}
	if err := r.runtime.Confirm(ctx, "%s", question); err != nil {
		return err
	}
	r.AllowsSideEffects = true
	return nil
}

// NoPermission is the reason for skipping a queue that the user may not read.
const NoPermission = "your user has no permission for it"

// BrowseForbidden reports whether the scan of a discovered queue has failed for lack of permission. The count does not
// always show that: RabbitMQ 3 gives every user the depth, and refuses only to deliver.
func BrowseForbidden(found queues.FailureQueue, err error) bool {
	return found.Role != "" && cmdutil.IsAny(err, broker.ErrPermission)
}

// CountDiscovered counts the messages of a queue that Holdfast has found. If the user lacks the permission to read it,
// or has not given the consent that it needs, the result is a reason to skip it and no error. A queue without a role
// was named by the user, and goes to [Reader.Count].
func (r *Reader) CountDiscovered(ctx context.Context, from broker.Sifter, found queues.FailureQueue, intent Intent) (depth broker.Depth, reasonToSkip string, err error) {
	if found.Role == "" {
		depth, err = r.Count(ctx, from, triage.Place{Queue: found.Name}, intent)
		return depth, "", err
	}
	q, err := r.inspect(ctx, from, found)
	switch {
	case cmdutil.IsAny(err, broker.ErrMissing): // It was deleted after it was listed.
		return broker.Depth{}, "", nil
	case cmdutil.IsAny(err, broker.ErrPermission):
		wasListedAsEmpty := found.Counted && found.Messages <= 0
		if !wasListedAsEmpty {
			return broker.Depth{Messages: found.Messages}, NoPermission, nil
		}
		r.coverage.Gaps = append(r.coverage.Gaps, queues.Gap{Queue: found.Name, Why: NoPermission + ". Some seconds ago it was empty"})
		return broker.Depth{}, "", nil
	case err != nil:
		return q.Depth, "", err
	}
	r.coverage.countHidden(ctx, &q, found).Print(r.runtime)
	if q.Empty() {
		return q.Depth, "", nil
	}
	return q.Depth, r.admitDiscovered(ctx, q, found), nil
}

// admitDiscovered decides whether a discovered queue may be read, and may ask the user. If the queue may be read, it
// warns of the side effects and returns "". Otherwise it returns the reason to skip the queue.
func (r *Reader) admitDiscovered(ctx context.Context, q readcost.Queue, found queues.FailureQueue) (reasonToSkip string) {
	read := discoveredRead{role: found.Role, consumers: q.Consumers, cost: q.Cost(ctx, found.ReadKind())}
	if read.cost.NeedsConsent() && !read.isConsumed() && r.mayAskAboutDiscovered() {
		r.hasAskedAboutDiscovered = true
		r.coverage.recordCost(q.Name, read.cost).Print(r.runtime)
		question := fmt.Sprintf("Read %d messages anyway, and any other queue where reading counts as a delivery?", q.Messages)
		if err := r.askForConsent(ctx, question, read.cost); err != nil {
			return read.cost.Warning() + allowFlagHint // The remedy was printed with the question.
		}
	}
	if reason := read.reasonToSkip(r.consentForDiscovered()); reason != "" {
		return reason
	}
	if read.isConsumed() {
		r.runtime.Warnf("browsing %s has a side effect: %s", found.Name, consumedText)
	}
	r.coverage.recordCost(found.Name, read.cost).Print(r.runtime)
	if read.isConsumed() || read.cost.NeedsConsent() {
		r.ReadWithSideEffects[found.Name] = true
		readcost.SessionOf(ctx).Accept(found.Name)
	}
	return ""
}

func (r *Reader) mayAskAboutDiscovered() bool {
	isSettled := r.hasAskedAboutDiscovered || r.AllowsSideEffects
	return r.AsksAboutDiscovered && !isSettled && CanAsk(r.runtime)
}

// consentForDiscovered tells a yes to the question in admitDiscovered, which covers only counted deliveries, from the
// flag --allow-side-effects, which covers every side effect.
func (r *Reader) consentForDiscovered() consent {
	switch {
	case !r.AllowsSideEffects:
		return noConsent
	case r.hasAskedAboutDiscovered:
		return consentToDeliveries
	}
	return consentToAll
}

// inspect counts a discovered queue. On some brokers a consumer takes held messages for a moment to renew them, so for
// a hold queue it waits until they are back. If they do not come back in time, it records a gap.
func (r *Reader) inspect(ctx context.Context, from broker.Sifter, found queues.FailureQueue) (readcost.Queue, error) {
	if found.Role != queues.RoleHold || !r.holds.Swept {
		return readcost.Inspect(ctx, from, found.Name)
	}
	q, isBusy, err := r.holds.Inspect(ctx, found.Name)
	if isBusy {
		gap := queues.Gap{Queue: found.Name, Why: "its consumer or another reader has some of its messages at the moment; look again"}
		r.runtime.Warnf("%s", gap)
		r.coverage.Gaps = append(r.coverage.Gaps, gap)
	}
	return q, err
}

package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// operands is what the catalog says of the names that a command was given.
type operands struct {
	listings []queues.Listing
	places   map[string]triage.Place        // where the command works, by name
	chosen   map[string]queues.FailureQueue // the dead-letter queues among those, by queue
	others   []listedQueue                  // the remaining failure queues
}

// withQueues is withBroker for a command whose operands name queues, or their dead-letter queues. A
// dead-letter queue that stands alone is taken out of names, and works like --from.
func (f *locationFlags) withQueues(ctx context.Context, r *cmdutil.Runtime, names *[]string, do func(app.Broker) error) error {
	return f.withBroker(ctx, r, func(b app.Broker) error {
		f.from = broker.QueueName(ctx, b, f.from)
		f.named = operands{places: map[string]triage.Place{}, chosen: map[string]queues.FailureQueue{}}
		for i, name := range *names {
			(*names)[i] = broker.QueueName(ctx, b, name)
		}
		if f.from == "" {
			if err := f.lookUpOperands(ctx, r, names); err != nil {
				return err
			}
		}
		return do(b)
	})
}

// withQueue is withQueues for one name, which becomes empty if it is that of a dead-letter queue.
func (f *locationFlags) withQueue(ctx context.Context, r *cmdutil.Runtime, name *string, do func(app.Broker) error) error {
	names := []string{*name}
	return f.withQueues(ctx, r, &names, func(b app.Broker) error {
		*name = strings.Join(names, "")
		return do(b)
	})
}

func (f *locationFlags) lookUpOperands(ctx context.Context, r *cmdutil.Runtime, names *[]string) error {
	alone := len(*names) == 1
	for i, name := range *names {
		l := f.catalog.Of(ctx, name)
		q, err := f.choose(ctx, r, &l)
		if err != nil {
			return err
		}
		f.named.add(l, q, f.byTopic())
		(*names)[i] = cmp.Or(l.Source, name)
		if !f.readsAll {
			f.warnOfOthers(ctx, r, l, q)
		}
		if parked, _ := f.broker.ParkedPlace(l.Source); q.Name == "" || q.Name == parked && l.Source != "" {
			continue
		}
		switch {
		case l.Source != "":
			r.Notef("the dead letters of %s are in %s", l.Source, q.Name)
		case alone:
			*names = nil
		case !f.readsAll:
			return cmdutil.Usagef("%s is a dead-letter queue: name it alone, in a command of its own", name)
		}
		f.named.chosen[q.Name] = q
		f.named.places[name] = placeOf(q, l.Source, f.byTopic())
		if alone {
			f.from = q.Name
		}
	}
	return nil
}

func (o *operands) add(l queues.Listing, chosen queues.FailureQueue, byTopic bool) {
	o.listings = append(o.listings, l)
	for _, q := range l.Kept() {
		if q.Name != chosen.Name {
			o.others = append(o.others, listedQueue{placeOf(q, l.Source, byTopic), q})
		}
	}
}

// byTopic is [triage.Place].ByTopic. A command that removes messages takes only those of the very name that it was given.
func (f *locationFlags) byTopic() bool { return f.readsAll && f.catalog.Topology == nil }

// placeOf selects the messages of source in q.
func placeOf(q queues.FailureQueue, source string, byTopic bool) triage.Place {
	if q.Name == source || q.Role != queues.RoleDead && !q.Shared {
		return triage.Place{Queue: q.Name}
	}
	return triage.Place{Queue: q.Name, Of: source, Strict: q.Shared, ByTopic: byTopic}
}

// choose returns the queue of l on which a command works. It is zero if there is none, and then the command reports that.
func (f *locationFlags) choose(ctx context.Context, r *cmdutil.Runtime, l *queues.Listing) (none queues.FailureQueue, err error) {
	if f.readsAll || !slices.ContainsFunc(l.Kept(), func(q queues.FailureQueue) bool { return f.catalog.HasMessages(ctx, q.Name) }) {
		f.catalog.Search(ctx, l)
	}
	kept := l.Kept()
	best := f.catalog.Choose(ctx, *l)
	switch {
	case len(kept) == 0:
		for _, gap := range l.Gaps {
			r.Warnf("not read: %s", gap)
		}
		return none, nil
	case len(best) == 1, len(best) > 1 && f.readsAll:
		return best[0], nil
	case len(best) == 0 && !f.noStore && f.broker.isMarkedDrained(ctx, kept[0].Name):
		return kept[0], nil // its consumer is a failure store, and the command says how to reach that
	case len(best) == 0:
		return none, cmdutil.Usagef("somebody consumes the dead letters in %s: to work there all the same, give --from %s", kept[0].Name, textfmt.ShellWord(kept[0].Name))
	}
	var names []string
	for _, q := range best {
		names = append(names, q.Name)
	}
	return none, cmdutil.Usagef("%s has several dead-letter queues: choose one of %s with --from", l.Source, strings.Join(names, ", "))
}

// warnOfOthers names what a command leaves out when it works on one queue. If that queue is empty, the result is
// incomplete, so that no script takes it for an all-clear.
func (f *locationFlags) warnOfOthers(ctx context.Context, r *cmdutil.Runtime, l queues.Listing, chosen queues.FailureQueue) {
	empty := chosen.Name != "" && !f.catalog.HasMessages(ctx, chosen.Name)
	for _, q := range l.Kept() {
		if q.Name == chosen.Name || f.isUnconfirmed(ctx, q) {
			continue
		}
		if n := f.broker.countAnywhere(ctx, q.Name); n > 0 {
			r.Warnf("this leaves out %s in %s: for those of %s, add --from %s", textfmt.Count(n, "dead letter"), q.Name, l.Source, textfmt.ShellWord(q.Name))
			f.incomplete = f.incomplete || empty && len(q.Sources) < 2 // in a shared queue they may be another service's
		}
	}
	if empty {
		for _, gap := range f.catalog.NotKept(ctx, l) {
			r.Notef("not read: %s", gap)
		}
	}
}

// mayHaveMessages is also true if a store has taken them, or if the broker may have deleted them.
func (f *locationFlags) mayHaveMessages(ctx context.Context, q queues.FailureQueue) bool {
	return q.Unacked > 0 || f.catalog.HasMessages(ctx, q.Name) || q.Role == queues.RoleDead && (q.Removals != "" || f.broker.isMarkedDrained(ctx, q.Name))
}

// isUnconfirmed reports whether only a doubtful name speaks for q.
func (f *locationFlags) isUnconfirmed(ctx context.Context, q queues.FailureQueue) bool {
	return q.Doubtful() && !q.Shared && !f.broker.isStored(q.Name) && !f.catalog.HasOnlyFailures(ctx, q)
}

// describe returns what is known of a queue on which the command works.
func (f *locationFlags) describe(queue string) queues.FailureQueue {
	if q, found := f.named.chosen[queue]; found {
		return q.Chosen()
	}
	if queue == f.from {
		return queues.FailureQueue{Name: queue, Role: queues.RoleDead, Evidence: queues.EvidenceStated}
	}
	if i := slices.IndexFunc(f.discovered, func(q queues.FailureQueue) bool { return q.Name == queue }); i >= 0 {
		return f.discovered[i]
	}
	return queues.FailureQueue{Name: queue, Role: queues.RoleParked, Evidence: queues.EvidenceOurs}
}

// withSources lets a gate refuse each message that may be live work, also one that has only just arrived.
func (f *locationFlags) withSources(c moves.Config) moves.Config {
	if !f.readOnly {
		c.Describe = func(_ context.Context, queue string) queues.FailureQueue { return f.describe(queue) }
		c.Unrecorded = lacksFailureRecord
	}
	return c
}

// refuseLiveWork reads a queue that only a doubtful name has led to, before anything is removed from it.
func (f *locationFlags) refuseLiveWork(ctx context.Context, s broker.Sifter, p triage.Place, depth broker.Depth) error {
	q, found := f.named.chosen[p.Queue]
	if !found || !q.Doubtful() || f.readOnly || f.readsAll || depth.Empty() {
		return nil
	}
	_, err := triage.List(ctx, s, p, triage.ListOptions{Window: triage.WindowOf(depth)}, func(m *broker.Stored) error {
		return queues.CheckTaking(q, !lacksFailureRecord(m))
	})
	if live, is := errors.AsType[*queues.LiveWorkError](err); is {
		return cmdutil.Incomplete(fmt.Sprintf("nothing was done in %v. If they have failed, name the queue with --from %s", live, textfmt.ShellWord(p.Queue)))
	}
	return err
}

// sourceByName returns the existing queue after which a dead-letter queue is named, or "".
func (f *locationFlags) sourceByName(ctx context.Context, queue string) string {
	if source := queuename.Source(queue); source != "" {
		if _, err := broker.DescribeQueue(ctx, f.broker.Broker, source); err == nil {
			return source
		}
	}
	return ""
}

// allAreQueues reports whether the broker has each of these queues, or its parked queue. Such a name wins over a
// filter or a number that is spelled the same.
func allAreQueues(ctx context.Context, r *cmdutil.Runtime, names []string) bool {
	ctx, cancel := context.WithTimeout(ctx, optionalStoreTimeout)
	defer cancel()
	if url := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables); strings.HasPrefix(url, "embedded:") {
		return false // opening it starts a server
	}
	return r.WithBroker(ctx, false, func(b app.Broker) error {
		for _, name := range names {
			_, err := broker.DescribeQueue(ctx, b, name)
			if parked, shared := b.ParkedPlace(name); errors.Is(err, broker.ErrMissing) && !shared {
				_, err = broker.DescribeQueue(ctx, b, parked)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}) == nil
}

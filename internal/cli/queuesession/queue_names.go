package queuesession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// operands is what the catalog says of the names that a command was given.
type operands struct {
	Listings []queues.Listing
	places   map[string]triage.Place        // where the command works, by name
	chosen   map[string]queues.FailureQueue // the dead-letter queues among those, by queue
	Others   []ListedQueue                  // the remaining failure queues
	topics   map[string]resolve.Name        // the names that stand for groups
	further  []Target                       // those of Others that a replay takes, too
}

// WithQueues is withBroker for a command whose operands name queues, or their dead-letter queues. It resolves the names,
// and in a command that only reads it replaces a topic by its groups. A dead-letter queue that stands alone is taken out
// of names, and works like --from.
func (f *Location) WithQueues(ctx context.Context, r *cmdutil.Runtime, names *[]string, do func(app.Broker) error) error {
	return f.withOperands(ctx, r, names, math.MaxInt, do)
}

// WithQueue is WithQueues for one name, which becomes empty if it is that of a dead-letter queue. A topic with several
// groups keeps its name, and a command that only reads finds the failure queues of all of them under it.
func (f *Location) WithQueue(ctx context.Context, r *cmdutil.Runtime, name *string, do func(app.Broker) error) error {
	names := []string{*name}
	return f.withOperands(ctx, r, &names, 1, func(b app.Broker) error {
		*name = strings.Join(names, "")
		return do(b)
	})
}

// withOperands replaces a topic only if it has at most maxGroups.
func (f *Location) withOperands(ctx context.Context, r *cmdutil.Runtime, names *[]string, maxGroups int, do func(app.Broker) error) error {
	return f.withBroker(ctx, r, func(b app.Broker) error {
		typed := append([]string{f.Flags.From}, *names...)
		f.Named = operands{places: map[string]triage.Place{}, chosen: map[string]queues.FailureQueue{}, topics: map[string]resolve.Name{}}
		from, err := resolve.Typed(ctx, b, f.Flags.From)
		if err != nil {
			return err
		}
		f.Flags.From = from.Queue
		if *names, err = f.resolveOperands(ctx, r, *names, maxGroups); err != nil {
			return err
		}
		if f.Flags.From == "" {
			if err := f.lookUpOperands(ctx, r, names); err != nil {
				return err
			}
			f.addGapsOfTopics(ctx)
		}
		return f.explainMissing(ctx, do(b), typed)
	})
}

func (f *Location) resolveOperands(ctx context.Context, r *cmdutil.Runtime, typed []string, maxGroups int) (names []string, err error) {
	for _, operand := range typed {
		name, err := f.Catalog.Resolve(ctx, operand)
		if err != nil {
			return nil, err
		}
		meant := []string{name.Queue}
		if len(name.Groups) > 0 {
			f.Named.topics[name.Queue] = name
		}
		standsForGroups := f.Purpose.ReadsAll && f.Flags.From == "" && len(name.Groups) > 0
		if standsForGroups && len(name.Groups) <= maxGroups {
			meant = name.Groups
			noteTopicLists(r, name)
		}
		for _, queue := range meant {
			if !slices.Contains(names, queue) {
				names = append(names, queue)
			}
		}
	}
	return names, nil
}

// ResolveQueue implements [resolve.Driver] for the driver that v wraps.
func (v *Broker) ResolveQueue(ctx context.Context, queue string) (string, error) {
	return resolve.Queue(ctx, v.Broker, queue)
}

// WrappedDriver implements [resolve.Wrapper].
func (v *Broker) WrappedDriver() any { return v.Broker }

func noteTopicLists(r *cmdutil.Runtime, topic resolve.Name) {
	for _, group := range topic.Groups {
		if resolve.IsTopicList(group) {
			r.Notef("%s", partOfList(topic.Queue, group))
		}
	}
}

func partOfList(name, list string) string {
	return fmt.Sprintf("%s is part of the queue %s, which has the failures of all the group's topics", name, textfmt.ShellWord(list))
}

// addGapsOfTopics names the dead letters of a topic that none of its groups has led to, so that they are not overlooked.
func (f *Location) addGapsOfTopics(ctx context.Context) {
	var read queues.Listing
	for _, l := range f.Named.Listings {
		read.Merge(l)
	}
	for _, topic := range f.Named.topics {
		i := slices.IndexFunc(f.Named.Listings, func(l queues.Listing) bool { return slices.Contains(topic.Groups, l.Source) })
		if i < 0 || !f.Purpose.ReadsAll {
			continue
		}
		beside := f.Catalog.TopicOnlyListing(ctx, topic)
		for _, q := range beside.Queues {
			isRead := slices.ContainsFunc(read.Queues, func(other queues.FailureQueue) bool { return other.Name == q.Name })
			if !isRead && f.Catalog.HasMessages(ctx, q.Name) {
				why := "it may have dead letters of " + topic.Queue + ": holdfast parked --from " + textfmt.ShellWord(q.Name)
				beside.Gaps = append(beside.Gaps, queues.Gap{Queue: q.Name, Why: why})
			}
		}
		f.Named.Listings[i].Merge(queues.Listing{Gaps: beside.Gaps})
	}
}

func (f *Location) lookUpOperands(ctx context.Context, r *cmdutil.Runtime, names *[]string) error {
	alone := len(*names) == 1
	for i, name := range *names {
		l, err := f.listingOf(ctx, r, name)
		if err != nil {
			return err
		}
		q, err := f.choose(ctx, r, &l)
		if err != nil {
			return err
		}
		if !f.Purpose.ReadsAll {
			further := f.sortOthers(ctx, r, l, q)
			l.Source = f.groupOf(ctx, r, q, l.Source)
			for _, other := range further {
				f.addFurtherPlace(l.Source, other)
			}
		}
		f.Named.add(l, q, f.byTopic())
		(*names)[i] = cmp.Or(l.Source, name)
		if parked, _ := f.Broker.ParkedPlace(l.Source); q.Name == "" || q.Name == parked && l.Source != "" {
			continue
		}
		switch {
		case l.Source != "":
			f.noteChoice(r, l, q)
		case alone:
			*names = nil
		case !f.Purpose.ReadsAll:
			return cmdutil.Usagef("%s is a dead-letter queue: name it alone, in a command of its own", name)
		}
		f.Named.chosen[q.Name] = q
		f.Named.places[cmp.Or(l.Source, name)] = placeOf(q, l.Source, f.byTopic())
		if alone {
			f.Flags.From = q.Name
		}
	}
	return nil
}

// listingOf lets one topic of a Kafka group's list stand for the whole list, but only in a command that just reads.
// Any other would move the messages of topics that nobody has named.
func (f *Location) listingOf(ctx context.Context, r *cmdutil.Runtime, name string) (queues.Listing, error) {
	l := f.lookUp(ctx, name)
	if !OnKafka(r) || len(l.Kept()) > 0 {
		return l, nil
	}
	list := f.topicListOf(ctx, name)
	if list == "" {
		return l, nil
	}
	f.Catalog.Search(ctx, &l)
	if len(l.Kept()) > 0 {
		return l, nil
	}
	fact := partOfList(name, list)
	if !f.Purpose.ReadsAll {
		return l, cmdutil.Usagef("%s: name that queue", fact)
	}
	r.Notef("%s", fact)
	return f.Catalog.Of(ctx, list), nil
}

// lookUp gives a command that only reads the failure queues of all groups of a topic.
func (f *Location) lookUp(ctx context.Context, name string) queues.Listing {
	if !f.Purpose.ReadsAll {
		return f.Catalog.Of(ctx, name)
	}
	l := f.Catalog.OfForReading(ctx, name)
	for _, group := range f.Named.topics[name].Groups {
		l.Merge(f.Catalog.Of(ctx, group))
	}
	return l
}

// HasTopic reports whether one of the names was a topic's.
func (o *operands) HasTopic() bool { return len(o.topics) > 0 }

// topicListOf returns */GROUP if Holdfast has consumed a list or a pattern of topics in the group of a Kafka queue, or "".
func (f *Location) topicListOf(ctx context.Context, queue string) string {
	_, group, _ := strings.Cut(queue, "/")
	list := "*/" + group
	if group == "" || list == queue {
		return ""
	}
	parked, _ := f.Broker.ParkedPlace(list)
	for _, name := range []string{parked, queue} {
		if _, err := broker.DescribeQueue(ctx, f.Broker.Broker, name); err != nil {
			return "" // the command reports what is missing
		}
	}
	return list
}

func (f *Location) noteChoice(r *cmdutil.Runtime, l queues.Listing, chosen queues.FailureQueue) {
	if f.Purpose.TakesEveryPlace || f.Purpose.ReadsAll { // it takes them wherever they are
		return
	}
	if len(l.Kept()) == 1 {
		r.Notef("the dead letters of %s are in %s", l.Source, chosen.Name)
	} else {
		r.Notef("this works on the dead letters of %s in %s", l.Source, chosen.Name)
	}
}

// groupOf returns the queue for which the name of a topic stands, or else that name.
func (f *Location) groupOf(ctx context.Context, r *cmdutil.Runtime, q queues.FailureQueue, topic string) string {
	groups := f.Catalog.GroupsIn(ctx, q, topic)
	if len(groups) == 1 && f.Purpose.TakesEveryPlace {
		return groups[0]
	}
	if len(groups) > 0 {
		r.Warnf("the dead letters in %s belong to a group: name %s", q.Name, render.Printable(textfmt.Or(groups)))
	}
	return topic
}

func (o *operands) add(l queues.Listing, chosen queues.FailureQueue, byTopic bool) {
	o.Listings = append(o.Listings, l)
	for _, q := range l.Kept() {
		if q.Name != chosen.Name {
			o.Others = append(o.Others, ListedQueue{placeOf(q, l.Source, byTopic), q})
		}
	}
}

// byTopic is [triage.Place].ByTopic. A command that removes messages takes only those of the very name that it was given.
func (f *Location) byTopic() bool { return f.Purpose.ReadsAll && f.Catalog.Topology == nil }

// placeOf selects the messages of source in q.
func placeOf(q queues.FailureQueue, source string, byTopic bool) triage.Place {
	if q.Name == source || q.Role != queues.RoleDead && !q.Shared {
		return triage.Place{Queue: q.Name}
	}
	return triage.Place{Queue: q.Name, Of: source, Strict: q.Shared, ByTopic: byTopic}
}

// choose returns the queue of l on which a command works. It is zero if there is none, and then the command reports that.
func (f *Location) choose(ctx context.Context, r *cmdutil.Runtime, l *queues.Listing) (none queues.FailureQueue, err error) {
	if f.needsSearch(ctx, l) {
		f.Catalog.Search(ctx, l)
	}
	kept := l.Kept()
	best := f.candidates(ctx, *l)
	switch {
	case len(kept) == 0 && f.Purpose.OnlySummarizes: // it names the gaps below its counts
		return none, nil
	case len(kept) == 0:
		for _, gap := range l.Gaps {
			r.Warnf("not read: %s", gap)
		}
		return none, nil
	case len(best) == 1, len(best) > 1 && f.Purpose.ReadsAll:
		return best[0], nil
	case len(best) == 0 && f.Purpose.OnlySummarizes:
		return none, nil
	case len(best) == 0 && !f.Flags.NoStore && f.Broker.IsMarkedDrained(ctx, kept[0].Name):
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

// needsSearch reports whether the command must search for more failure queues than l has: it wants all, or those are empty.
func (f *Location) needsSearch(ctx context.Context, l *queues.Listing) bool {
	hasMessages := func(q queues.FailureQueue) bool { return f.Catalog.HasMessages(ctx, q.Name) }
	return f.Purpose.ReadsAll || f.Purpose.TakesEveryPlace || !slices.ContainsFunc(l.Kept(), hasMessages)
}

// sortOthers returns the other queues with messages that a command takes, and names those that it leaves. If it takes only
// an empty queue, the result is incomplete, so that no script takes it for an all-clear.
func (f *Location) sortOthers(ctx context.Context, r *cmdutil.Runtime, l queues.Listing, chosen queues.FailureQueue) (further []queues.FailureQueue) {
	empty := chosen.Name != "" && !f.Catalog.HasMessages(ctx, chosen.Name)
	leavesOwn := false
	for _, q := range l.Kept() {
		if q.Name == chosen.Name || f.Purpose.TakesEveryPlace && l.HasOnlyCopies(q) {
			continue
		}
		n, mayHaveSome := f.countOther(ctx, l.Source, q)
		switch {
		case mayHaveSome && f.replayTakes(ctx, l, q):
			further = append(further, q)
		case mayHaveSome && n > 0:
			r.Warnf("this leaves out %s in %s: %s", textfmt.Count(n, "dead letter"), q.Name, f.adviceOnOther(ctx, l, chosen, q))
			leavesOwn = leavesOwn || len(q.Sources) < 2 // in a shared queue they may be another service's
		}
	}
	if !empty || len(further) > 0 {
		return further
	}
	f.Coverage.Incomplete = f.Coverage.Incomplete || leavesOwn
	f.noteNotKept(ctx, r, l)
	return nil
}

// noteNotKept names what a command that has found no failed message has not read.
func (f *Location) noteNotKept(ctx context.Context, r *cmdutil.Runtime, l queues.Listing) {
	for _, gap := range f.Catalog.NotKept(ctx, l) {
		if !f.Purpose.NamesHeld || gap.Queue != f.Broker.HoldPlace(l.Source) {
			r.Notef("not read: %s", gap)
		}
	}
}

// countOther counts a failure queue beside the chosen one. A count may be behind, so it may have messages of source even at 0.
func (f *Location) countOther(ctx context.Context, source string, q queues.FailureQueue) (n int, mayHaveSome bool) {
	if f.isUnconfirmed(ctx, q) {
		return 0, false
	}
	n = f.Broker.countAnywhere(ctx, q.Name)
	if n > 0 && f.Catalog.HasOnlyOthers(ctx, q, source) {
		return 0, false
	}
	if !f.Purpose.TakesEveryPlace || f.Broker.isStored(q.Name) {
		return n, n > 0
	}
	return n, f.Catalog.HasMessages(ctx, q.Name)
}

// adviceOnOther does not advise moving what an exchange may have copied to both queues, as for an archive.
func (f *Location) adviceOnOther(ctx context.Context, l queues.Listing, chosen, other queues.FailureQueue) string {
	from := "--from " + textfmt.ShellWord(other.Name)
	if f.Catalog.Topology != nil && chosen.Evidence == queues.EvidenceRoute && other.Evidence == queues.EvidenceRoute {
		return "they may be copies of the same messages, which holdfast peek " + from + " shows"
	}
	advice := fmt.Sprintf("for those of %s, add %s", l.Source, from)
	if !f.Purpose.TakesEveryPlace {
		return advice
	}
	return fmt.Sprintf("it may be an archive, because %s; %s", f.Catalog.ArchiveSign(ctx, l, other), advice)
}

// MayHaveMessages is also true if a store has taken them, or if the broker may have deleted them.
func (f *Location) MayHaveMessages(ctx context.Context, q queues.FailureQueue) bool {
	return q.Messages+q.Unacked > 0 || f.isOccupiedHold(ctx, q) || f.Catalog.HasMessages(ctx, q.Name) || q.Role == queues.RoleDead && (q.Removals != "" || f.Broker.IsMarkedDrained(ctx, q.Name))
}

// isUnconfirmed reports whether only a doubtful name speaks for q.
func (f *Location) isUnconfirmed(ctx context.Context, q queues.FailureQueue) bool {
	return q.Doubtful() && !q.Shared && !f.Broker.isStored(q.Name) && !f.Catalog.HasOnlyFailures(ctx, q)
}

// Describe returns what is known of a queue on which the command works.
func (f *Location) Describe(queue string) queues.FailureQueue {
	if q, found := f.Named.chosen[queue]; found {
		return q.Chosen()
	}
	if queue == f.Flags.From {
		return queues.FailureQueue{Name: queue, Role: queues.RoleDead, Evidence: queues.EvidenceStated}
	}
	if i := slices.IndexFunc(f.discovered, func(q queues.FailureQueue) bool { return q.Name == queue }); i >= 0 {
		return f.discovered[i]
	}
	return queues.FailureQueue{Name: queue, Role: queues.RoleParked, Evidence: queues.EvidenceOurs}
}

// WithSources lets a checker refuse each message that may be live work, also one that has only just arrived.
func (f *Location) WithSources(c moves.Config) moves.Config {
	if !f.Purpose.ReadOnly {
		c.Describe = func(_ context.Context, queue string) queues.FailureQueue { return f.Describe(queue) }
		c.Unrecorded = LacksFailureRecord
	}
	return c
}

// refuseLiveWork reads a queue that only a doubtful name has led to, before anything is removed from it.
func (f *Location) refuseLiveWork(ctx context.Context, s broker.Sifter, p triage.Place, depth broker.Depth) error {
	q, found := f.Named.chosen[p.Queue]
	if !found || !q.Doubtful() || f.Purpose.ReadOnly || f.Purpose.ReadsAll || depth.Empty() {
		return nil
	}
	_, err := triage.List(ctx, s, p, triage.ListOptions{Window: triage.WindowOf(depth)}, func(m *broker.Stored) error {
		return queues.CheckTaking(q, !LacksFailureRecord(m))
	})
	if live, is := errors.AsType[*queues.LiveWorkError](err); is {
		return cmdutil.Incomplete(fmt.Sprintf("nothing was done in %v. If they have failed, name the queue with --from %s", live, textfmt.ShellWord(p.Queue)))
	}
	return err
}

// SourceByName returns the existing queue after which a dead-letter queue is named, or "".
func (f *Location) SourceByName(ctx context.Context, queue string) string {
	if source := queuename.Source(queue); source != "" {
		if _, err := broker.DescribeQueue(ctx, f.Broker.Broker, source); err == nil {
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

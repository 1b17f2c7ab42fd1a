package queuesession

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// These rules are for commands that may take messages out of their queues. They take no more than the user has clearly
// asked for, and warn of the failure queues that they leave. A listing has all failure queues of a source. Its Kept
// queues are the parked and dead-letter queues, whose messages do not return by themselves.
var (
	// ForRemoval takes one failure queue of each source: see [queues.Catalog.Choose]. A discard and an export use it,
	// even if the export removes nothing. The command must tell the user about held messages itself.
	ForRemoval = NameRule{choose: (*resolver).chooseToRemove}

	// ForOneMessage is [ForRemoval] for a command that looks for a single message. If the chosen queue is empty, its
	// notices also name the hold queue.
	ForOneMessage = NameRule{choose: (*resolver).chooseForOneMessage}

	// ForReplay takes all failure queues of a source, except those that may be archives: queues that get a second copy
	// of each dead letter, or that somebody keeps as a record. The command must tell the user about held messages
	// itself.
	ForReplay = NameRule{choose: (*resolver).chooseToReplay}
)

func (r *resolver) chooseToRemove(ctx context.Context, name string) (choice, error) {
	return r.chooseOneQueue(ctx, name, r.gapsExceptHold)
}

func (r *resolver) chooseForOneMessage(ctx context.Context, name string) (choice, error) {
	return r.chooseOneQueue(ctx, name, r.catalog.NotKept)
}

// gapFinder returns what a command misses that reads only a source's parked and dead-letter queues, such as the
// messages in its hold and delay queues.
type gapFinder func(context.Context, queues.Listing) []queues.Gap

func (r *resolver) gapsExceptHold(ctx context.Context, listing queues.Listing) []queues.Gap {
	hold := r.broker.HoldPlace(listing.Source)
	return slices.DeleteFunc(r.catalog.NotKept(ctx, listing), func(gap queues.Gap) bool { return gap.Queue == hold })
}

func (r *resolver) chooseOneQueue(ctx context.Context, name string, findGaps gapFinder) (choice, error) {
	listing, err := r.listExactly(ctx, name)
	if err != nil {
		return choice{}, err
	}
	hasMessages := func(q queues.FailureQueue) bool { return r.catalog.HasMessages(ctx, q.Name) }
	if !slices.ContainsFunc(listing.Kept(), hasMessages) { // A search can be slow, so it comes second.
		r.catalog.Search(ctx, &listing)
	}
	chosen, err := r.pickOne(ctx, listing, r.catalog.Choose(ctx, listing))
	if err != nil {
		return choice{}, err
	}

	chosenIsEmpty := chosen.Name != "" && !hasMessages(chosen)
	var left []queues.FailureQueue
	for _, other := range listing.Kept() {
		if other.Name == chosen.Name {
			continue
		}
		if n, _ := r.countFailures(ctx, listing.Source, other); n > 0 {
			r.warnOfLeftQueue(n, other, r.adviceOnLeftQueue(listing, chosen, other))
			left = append(left, other)
		}
	}
	if chosenIsEmpty {
		r.withholdAllClear(left, findGaps(ctx, listing))
	}
	r.warnOfGroups(chosen, r.catalog.GroupsIn(ctx, chosen, listing.Source))

	found := choice{listing: listing, queue: chosen}
	r.noteDeadLetterQueue(found)
	return found, nil
}

func (r *resolver) chooseToReplay(ctx context.Context, name string) (choice, error) {
	listing, err := r.listExactly(ctx, name)
	if err != nil {
		return choice{}, err
	}
	r.catalog.Search(ctx, &listing)
	chosen, err := r.pickOne(ctx, listing, r.replayCandidates(ctx, listing))
	if err != nil {
		return choice{}, err
	}

	chosenIsEmpty := chosen.Name != "" && !r.catalog.HasMessages(ctx, chosen.Name)
	extra, left := r.divideOthersForReplay(ctx, listing, chosen)
	if chosenIsEmpty && len(extra) == 0 {
		r.withholdAllClear(left, r.gapsExceptHold(ctx, listing))
	}

	// If the user has typed a topic, and the dead letters are all of one consumer group, the replay goes to that group.
	groups := r.catalog.GroupsIn(ctx, chosen, listing.Source)
	if len(groups) == 1 {
		listing.Source = groups[0]
	} else {
		r.warnOfGroups(chosen, groups)
	}
	return choice{listing: listing, queue: chosen, extra: extra}, nil
}

// listExactly returns the failure queues of that very name. It refuses one topic of a Kafka topic list, because the
// command would also move the messages of the list's other topics, which nobody has named.
func (r *resolver) listExactly(ctx context.Context, name string) (queues.Listing, error) {
	listing := r.catalog.Of(ctx, name)
	if list := r.topicListFor(ctx, name, &listing); list != "" {
		return listing, cmdutil.Usagef("%s: name that queue", partOfListText(name, list))
	}
	return listing, nil
}

// replayCandidates returns the queue with which a replay begins. It returns several if a person must choose, which
// happens only if no queue is certain to have the originals.
func (r *resolver) replayCandidates(ctx context.Context, listing queues.Listing) []queues.FailureQueue {
	originals := listing
	originals.Queues = slices.DeleteFunc(listing.Kept(), func(q queues.FailureQueue) bool { return !r.hasOriginals(ctx, listing, q) })
	if best := r.catalog.Choose(ctx, originals); len(best) > 0 {
		return best[:1] // The replay goes on to the others.
	}
	best := r.catalog.Choose(ctx, listing)
	if len(best) != 1 || !r.catalog.HasMessages(ctx, best[0].Name) {
		return best
	}
	// A rival is another queue that may get the same dead letters. It may be empty because they were already replayed
	// from there, so a person must choose.
	for _, rival := range r.catalog.Rivals(ctx, listing, best[0]) {
		best = append(best, queues.FailureQueue{Name: rival})
	}
	return best
}

// hasOriginals reports whether q is a failure queue of a known source, and shows no sign of being an archive.
func (r *resolver) hasOriginals(ctx context.Context, listing queues.Listing, q queues.FailureQueue) bool {
	return listing.Source != "" && r.catalog.ArchiveSign(ctx, listing, q) == ""
}

// divideOthersForReplay divides the other failure queues that have messages into those that the replay takes, and those
// that it leaves with a warning.
func (r *resolver) divideOthersForReplay(ctx context.Context, listing queues.Listing, chosen queues.FailureQueue) (extra, left []queues.FailureQueue) {
	for _, other := range listing.Kept() {
		if other.Name == chosen.Name || listing.HasOnlyCopies(other) {
			continue
		}
		n, isRelevant := r.countFailures(ctx, listing.Source, other)
		if !isRelevant {
			continue
		}
		hasMessages := n > 0
		if !r.broker.IsStored(other.Name) { // Some brokers' counts are behind, so 0 does not prove that it is empty.
			hasMessages = r.catalog.HasMessages(ctx, other.Name)
		}
		if !hasMessages {
			continue
		}
		if r.hasOriginals(ctx, listing, other) {
			extra = append(extra, other)
			continue
		}
		if n > 0 {
			advice := r.adviceOnLeftQueue(listing, chosen, other)
			if !r.mayHaveSameMessages(chosen, other) {
				advice = fmt.Sprintf("it may be an archive, because %s; %s", r.catalog.ArchiveSign(ctx, listing, other), advice)
			}
			r.warnOfLeftQueue(n, other, advice)
			left = append(left, other)
		}
	}
	return extra, left
}

// countFailures counts the messages of q, on the broker and in the store. isRelevant is false, and n is 0, if q may be
// a work queue, or has only the messages of other sources.
func (r *resolver) countFailures(ctx context.Context, source string, q queues.FailureQueue) (n int, isRelevant bool) {
	if mayBeWorkQueue(ctx, r.catalog, r.broker, q) {
		return 0, false
	}
	depth, _ := r.broker.Broker.Depth(ctx, q.Name) // Without a count, the user only misses a warning.
	n = depth.Messages + r.broker.countStored(q.Name)
	if n > 0 && r.catalog.HasOnlyOthers(ctx, q, source) {
		return 0, false
	}
	return n, true
}

func (r *resolver) warnOfLeftQueue(messages int, q queues.FailureQueue, advice string) {
	r.named.Notices.Warnf("this leaves out %s in %s: %s", textfmt.Count(messages, "dead letter"), q.Name, advice)
}

// adviceOnLeftQueue says how to reach the messages in left. If they may be copies, it suggests a look and not a move.
func (r *resolver) adviceOnLeftQueue(listing queues.Listing, chosen, left queues.FailureQueue) string {
	from := "--from " + textfmt.ShellWord(left.Name)
	if r.mayHaveSameMessages(chosen, left) {
		return "they may be copies of the same messages, which holdfast peek " + from + " shows"
	}
	return fmt.Sprintf("for those of %s, add %s", listing.Source, from)
}

// mayHaveSameMessages reports whether RabbitMQ's dead-letter exchange routes to both queues.
func (r *resolver) mayHaveSameMessages(a, b queues.FailureQueue) bool {
	isRabbitMQ := r.catalog.Topology != nil
	return isRabbitMQ && a.Evidence == queues.EvidenceRoute && b.Evidence == queues.EvidenceRoute
}

// withholdAllClear is called if the command has only an empty queue to work on. It would then succeed without doing
// anything, and a script could take that for "nothing has failed". So the result is incomplete if the source has
// messages in a queue that is left, and notes name whatever else was not read.
func (r *resolver) withholdAllClear(left []queues.FailureQueue, notRead []queues.Gap) {
	for _, q := range left {
		if len(q.Sources) < 2 { // In a queue that several sources share, the messages may be another service's.
			r.named.Incomplete = true
		}
	}
	for _, gap := range notRead {
		r.named.Notices.Notef("not read: %s", gap)
	}
}

// warnOfGroups tells a user who has typed a topic that its dead letters belong to these consumer groups, if any.
func (r *resolver) warnOfGroups(q queues.FailureQueue, groups []string) {
	if len(groups) > 0 {
		r.named.Notices.Warnf("the dead letters in %s belong to a group: name %s", q.Name, render.Printable(textfmt.Or(groups)))
	}
}

// noteDeadLetterQueue names the chosen queue, if the user has not typed it and it is not the parked queue.
func (r *resolver) noteDeadLetterQueue(found choice) {
	source := found.listing.Source
	if source == "" || !r.isOtherThanParkedQueue(found) {
		return
	}
	if len(found.listing.Kept()) == 1 {
		r.named.Notices.Notef("the dead letters of %s are in %s", source, found.queue.Name)
	} else {
		r.named.Notices.Notef("this works on the dead letters of %s in %s", source, found.queue.Name)
	}
}

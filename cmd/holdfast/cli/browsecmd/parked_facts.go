package browsecmd

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// textFacts collects what the text of holdfast parked and its advice need to know about the messages. The text can be
// printed only after the last queue, because it sorts the messages of all queues into groups that have the same error.
type textFacts struct {
	runtime *cmdutil.Runtime
	req     *parkedRequest

	archives     map[string]bool // the failure queues that a replay takes only with --from; see [findArchives]
	checksCopies bool            // look for the same message in two queues, which means hashing each body

	failed    *groupblock.Collector
	postponed *groupblock.Collector  // messages that wait because their handler has asked for that
	byGroup   map[string]*groupFacts // by group id, before similar groups are joined; only failed messages
	leads     groupblock.Leads       // for a group without an error: a value that most of its messages share

	keptByInbox *triage.Entry // a postponed message that waits for a person nevertheless, or nil

	messageIDs map[string]int  // how many messages have each message id; see [idChooser]
	messages   []listedMessage // for the table; complete only if the request shows it
}

func newTextFacts(r *cmdutil.Runtime, req *parkedRequest, queuesToRead int, archives map[string]bool) *textFacts {
	return &textFacts{
		runtime: r, req: req, archives: archives, checksCopies: queuesToRead > 1,
		failed: groupblock.NewCollector(r), postponed: groupblock.NewCollector(r),
		byGroup: map[string]*groupFacts{}, leads: groupblock.Leads{}, messageIDs: map[string]int{},
	}
}

// listedMessage is a message as the text shows it.
type listedMessage struct {
	triage.Entry
	source string // the work queue in which it has failed; empty if that is unknown
	state  string // see [stateOf]
}

func (f *textFacts) addMessage(q queuesession.ListedQueue, m *broker.Stored, e triage.Entry) error {
	inHold := q.Found.Role == queues.RoleHold
	listed := listedMessage{Entry: e, source: triage.Source(m), state: stateOf(m, e, inHold)}
	f.messageIDs[e.MessageID]++
	if f.req.showsTable(len(f.messages) + 1) {
		f.messages = append(f.messages, listed)
	}
	if isPostponed(q, m) {
		f.postponed.Add(m)
		if _, applies := advice.ForInbox(e.Error); applies && f.keptByInbox == nil {
			f.keptByInbox = &e
		}
		return nil
	}

	if f.archives[q.Queue] { // The group's states name such a queue. The table's row, added above, does not.
		listed.state += " in " + q.Queue
	}
	f.failed.Add(m)
	group := f.byGroup[e.Group]
	if group == nil {
		group = newGroupFacts(e)
		f.byGroup[e.Group] = group
	}
	group.add(q.Queue, m, listed)
	hiding := f.runtime.Hiding()
	f.leads.Add(hiding, m, &e)
	if hiding.IsSecret(m) {
		group.secretCount++
	}
	if f.checksCopies {
		group.copies.Add(m)
	}
	return nil
}

func (*textFacts) endQueue(*queueRead) error { return nil }

// failureQueues returns the queues in which failed messages were found.
func (f *textFacts) failureQueues() (all []string) {
	for _, group := range f.byGroup {
		all = union(all, sortedKeys(group.foundIn))
	}
	return all
}

// listedGroups returns the groups of failed messages, largest first. Groups whose errors differ only in a name are
// joined.
func (f *textFacts) listedGroups() (all []listedGroup) {
	for _, g := range f.failed.Sorted() {
		members := groupblock.Members(g)
		facts := newGroupFacts(f.byGroup[members[0]].first)
		for _, id := range members {
			facts.merge(f.byGroup[id])
		}
		all = append(all, listedGroup{g, facts})
	}
	return all
}

// listedGroup is a group as the text shows it. Its Queues are the work queues in which its messages have failed.
type listedGroup struct {
	*triage.Group
	*groupFacts
}

// isReplayable reports whether a replay of g should be suggested. It should not if all messages are secret, or if the
// group has displaced Kafka records, about which a person must decide first.
func (g listedGroup) isReplayable() bool { return g.displaced == "" && g.secretCount < g.Count }

// knownSources returns the work queues that the messages of g name.
func (g listedGroup) knownSources() []string {
	return slices.DeleteFunc(sortedKeys(g.Queues), func(source string) bool { return source == "" })
}

// groupFacts is what the text says of a group in addition to its error, and what its replay needs.
type groupFacts struct {
	first        triage.Entry     // for the command that shows one message
	states       map[string]int64 // counts the messages by [stateOf]
	foundIn      map[string]bool  // the failure queues that have its messages
	lastHeld     time.Time        // when the newest of its held messages has failed
	undatedCount int              // messages that do not say when they have failed

	malformedCount int                          // messages that were parked as malformed; a replay needs --malformed
	secretCount    int                          // messages that match sensitive_keys, and so are not replayed
	displaced      queues.Displacement          // set if it has healthy Kafka records, parked to reach a failing one
	copies         queuesession.DuplicateQueues // the queues that have the same messages
	hasUnrecorded  bool                         // nothing on some message says that it has failed

	// A replay sends a message back to its source, the work queue in which it has failed. These are doubts about that.
	sourcelessIn      map[string]bool // the failure queues with messages that name no source
	possibleSources   []string        // where those may have failed, if their route leads to several queues
	hasUnprovenSource bool            // only a message's own headers name its source, and its producer can set those
	mayNameDelayQueue bool            // such an unconfirmed source may be a delay queue, which nobody consumes
}

func newGroupFacts(first triage.Entry) *groupFacts {
	return &groupFacts{first: first, states: map[string]int64{}, foundIn: map[string]bool{}, sourcelessIn: map[string]bool{}}
}

func (f *groupFacts) add(failureQueue string, m *broker.Stored, e listedMessage) {
	f.states[e.state]++
	f.foundIn[failureQueue] = true
	if e.state == stateHeld && e.FailedAt.After(f.lastHeld) {
		f.lastHeld = e.FailedAt
	}
	if e.FailedAt.IsZero() {
		f.undatedCount++
	}
	if e.Reason == broker.ReasonMalformed {
		f.malformedCount++
	}
	f.displaced = cmp.Or(f.displaced, queues.DisplacementOf(m))
	f.hasUnrecorded = f.hasUnrecorded || queuesession.LacksFailureRecord(m)
	if e.source == "" {
		f.sourcelessIn[failureQueue] = true
	}
	f.possibleSources = union(f.possibleSources, e.PossibleQueues)
	if e.QueueHearsay { // The message names its source, but nothing confirms that.
		wasDeadLetteredThere := slices.ContainsFunc(e.Deaths, func(d triage.Death) bool { return d.Queue == e.OriginQueue })
		f.hasUnprovenSource = f.hasUnprovenSource || !wasDeadLetteredThere
		f.mayNameDelayQueue = f.mayNameDelayQueue || triage.MayBeDelayed(m)
	}
}

func (f *groupFacts) merge(other *groupFacts) {
	for state, n := range other.states {
		f.states[state] += n
	}
	maps.Copy(f.foundIn, other.foundIn)
	if other.lastHeld.After(f.lastHeld) {
		f.lastHeld = other.lastHeld
	}
	f.undatedCount += other.undatedCount
	f.malformedCount += other.malformedCount
	f.secretCount += other.secretCount
	f.displaced = cmp.Or(f.displaced, other.displaced)
	if !f.hasCopies() { // The advice names one set of duplicate queues, so keep the first.
		f.copies = other.copies
	}
	f.hasUnrecorded = f.hasUnrecorded || other.hasUnrecorded
	maps.Copy(f.sourcelessIn, other.sourcelessIn)
	f.possibleSources = union(f.possibleSources, other.possibleSources)
	f.hasUnprovenSource = f.hasUnprovenSource || other.hasUnprovenSource
	f.mayNameDelayQueue = f.mayNameDelayQueue || other.mayNameDelayQueue
}

// hasCopies reports whether the same message is in two failure queues.
func (f *groupFacts) hasCopies() bool { return f.copies.Preferred != "" }

package failures

import (
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

// A replay of dead letters has two problems of its own: where to send one that names no queue, and how to send a
// message once if it has left several.
//
// Some dead letters do not say in which queue they have failed, so a replay does not know where to send them. If their
// dead-letter queue is named after a queue, and has no other known source, that queue is their "owner". A plan sends
// them to the owner if its filter names it.

// namedQueues returns the queues that f names without a wildcard, in any of its alternatives. Negated ones do not
// count.
func (f Filter) namedQueues() (names []string) {
	var visit func(parts []*filter.Node)
	visit = func(parts []*filter.Node) {
		for _, n := range parts {
			namesQueue := n.Is("queue") && !n.Wild() && n.Value != ""
			if namesQueue && !oneOf(n.Value, names...) {
				names = append(names, n.Value)
			}
			if n.Kind != filter.Not {
				visit(n.Children)
			}
		}
	}
	visit(f.parts())
	return names
}

// findOwners fills [planRecord].Owners for a replay that does not redirect its messages.
func (pb *planBuilder) findOwners(t *tx) {
	if pb.Queue != "" || pb.Kind != Replay {
		return
	}
	places := loadDrainedQueues(t)
	pb.Owners = map[string]string{}
	for _, source := range pb.Filter.namedQueues() {
		for _, place := range places {
			if ownsOnEveryBroker(t, places, place.Queue, source) {
				pb.Owners[place.Queue] = source
			}
		}
	}
}

// addOwners fills [Backlog].Owner, so that counts and buttons agree with where a plan would send such dead letters.
func addOwners(t *tx, backlogs []Backlog) {
	places := sync.OnceValue(func() []Place { return loadDrainedQueues(t) })
	for i, backlog := range backlogs {
		if backlog.Queue != "" {
			continue
		}
		// The dead-letter queue is named after its owner. But if that is a consumer group of a topic, only the other
		// dead letters show which group.
		candidates := []string{queuename.Source(backlog.Place)}
		for _, place := range places() {
			if place.Broker == backlog.Broker && place.Queue == backlog.Place {
				candidates = append(candidates, sourcesIn(t, place)...)
			}
		}
		for _, source := range candidates {
			if ownsOnEveryBroker(t, places(), backlog.Place, source) {
				backlogs[i].Owner = source
			}
		}
	}
}

// ownsOnEveryBroker reports whether source owns the dead-letter queue on each broker that has one of that name. It must
// hold on all, because [planRecord].Owners records no broker.
func ownsOnEveryBroker(t *tx, places []Place, deadLetterQueue, source string) bool {
	return !slices.ContainsFunc(places, func(p Place) bool { return p.Queue == deadLetterQueue && !ownsDeadLettersOf(t, p, source) })
}

// ownsDeadLettersOf reports whether source is in the caller's scope, and owns the dead letters of place that name no
// queue.
func ownsDeadLettersOf(t *tx, place Place, source string) bool {
	letters := contents.DeadLetters{
		Queue:          queues.FailureQueue{Name: place.Queue, Role: queues.RoleDead},
		HasOtherGroups: func(source string) bool { return hasOtherGroups(t, Source{place.Broker, source}) },
		Sources:        func() []string { return sourcesIn(t, place) },
	}
	return t.scope.has(Source{place.Broker, source}) && letters.BelongTo(source)
}

// sourcesIn returns the queues in which the messages of a dead-letter queue have failed, as far as they say.
func sourcesIn(t *tx, place Place) (names []string) {
	for _, known := range t.knownSources() {
		if known.place == place.id && known.Queue != "" {
			names = append(names, known.Queue)
		}
	}
	return names
}

// hasOtherGroups reports whether a server watches more than one consumer group of a topic. Any of them may then have
// written a dead letter. source names the topic, or one group as "topic/group".
func hasOtherGroups(t *tx, source Source) bool {
	topic, _, isGroup := strings.Cut(source.Queue, "/")
	others := 0
	for watched := range loadSources(t, t.Now) {
		if watched.Broker == source.Broker && watched.Queue != source.Queue && strings.HasPrefix(watched.Queue, topic+"/") {
			others++
		}
	}
	if isGroup {
		return others > 0
	}
	return others > 1 // the name of a topic represents its only group
}

// sendsToOwner reports whether the plan sends a dead letter that names no queue to the owner of its dead-letter queue.
// A dead letter that may be a wrapper, an error report around the real message, needs a person's consent.
func (p *planRecord) sendsToOwner(m *broker.Stored) bool {
	return p.Owners[m.Queue] != "" && (p.AcceptWrappers || !moves.MayBeWrapper(m))
}

// countSentToOwner records in the preview that a dead letter goes to the owner of its dead-letter queue, if it does.
func (pb *planBuilder) countSentToOwner(m *parsedMessage) {
	if m.entry.OriginQueue != "" || !pb.sendsToOwner(m.Stored) {
		return
	}
	pb.addSource(Source{pb.brokerNames[m.queueID], pb.Owners[m.Queue]})
	if moves.MayBeWrapper(m.Stored) {
		pb.Wrappers++
	}
}

const wrapperWarning = "may be a wrapper around the real message, with its error: the consumer gets the whole body"

func (p *Plan) wrapperWarnings() []string {
	if p.Wrappers == 0 {
		return nil
	}
	return []string{textfmt.Amount(p.Wrappers, "message") + " " + wrapperWarning}
}

// One failure can leave several dead letters: an exchange may route it to several dead-letter queues, and several
// consumer groups may fail on the same record. Replaying them all would deliver the message more than once. This
// section finds which of them earlier plans have sent, and package moves decides whether another one would be a repeat.

// replayHistory finds, for a new plan, the dead letters whose duplicate in another dead-letter queue is already sent or
// planned.
type replayHistory struct {
	brokerNames map[int64]string            // by the id of a [Place]
	seen        map[string]*moves.Originals // the messages that are sent or planned, by broker name
	searched    map[[2]int64]bool           // the pairs of a place's id and a Unix second whose duplicates are loaded
}

func newReplayHistory(brokers map[int64]string) *replayHistory {
	return &replayHistory{brokerNames: brokers, seen: map[string]*moves.Originals{}, searched: map[[2]int64]bool{}}
}

// sentFrom returns the other dead-letter queue from which this plan or another sends a duplicate of m. If there is
// none, it returns "", and records that m is sent.
func (h *replayHistory) sentFrom(t *tx, m *parsedMessage) string {
	if len(h.brokerNames) < 2 || m.entry.Reason != "" { // there is no other queue, or Holdfast has parked m in just one
		return ""
	}
	h.loadReplayedDuplicates(t, m)
	return h.add(m.storedMessage)
}

// add records that m is sent. If a duplicate of m from another queue is recorded already, it returns that queue
// instead.
func (h *replayHistory) add(m storedMessage) (sentFrom string) {
	brokerName := h.brokerNames[m.queueID]
	if h.seen[brokerName] == nil {
		h.seen[brokerName] = &moves.Originals{}
	}
	return h.seen[brokerName].Plan(m.Stored)
}

// loadReplayedDuplicates records the possible duplicates of m that a plan has sent or will send: the messages of other
// dead-letter queues that failed in the same second.
func (h *replayHistory) loadReplayedDuplicates(t *tx, m *parsedMessage) {
	second := triage.FailedAt(m.Stored).Unix()
	key := [2]int64{m.queueID, second}
	if second <= 0 || h.searched[key] {
		return
	}
	h.searched[key] = true
	// The indexed column mark has the second of the failure above its lowest 31 bits: see [newIncomingMessage].
	others := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE mark >= $1 AND mark < $2 AND place <> $3 ORDER BY seq`, second<<31, (second+1)<<31, m.queueID)
	for seqs := range slices.Chunk(others, batchLimits.Messages) {
		for rest := replayedOrPlanned(t, seqs); len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, other := range some {
				h.add(other)
			}
		}
	}
}

func replayedOrPlanned(t *tx, seqs []int64) (found []int64) {
	ownerOf := owningPlans(t, seqs)
	for _, m := range loadStates(t, seqs) {
		isPlanned := ownerOf[m.seq] != nil && ownerOf[m.seq].Kind == Replay
		if isPlanned || wasReplayed(m.state) {
			found = append(found, m.seq)
		}
	}
	return found
}

func wasReplayed(s State) bool { return oneOf(s, Sent, Retrying, Done, FailedAgain, NoNews) }

// sentLetter is a message that a plan has replayed to a queue.
type sentLetter struct {
	storedMessage
	to Target
}

// sentForOtherGroups returns the dead letters that other consumer groups have left for the same record as m, if a plan
// has replayed them. They share its id, which on Kafka and JetStream is the position of the record.
func sentForOtherGroups(t *tx, m storedMessage) (all []sentLetter) {
	if !moves.SharedByGroups(m.Stored) {
		return nil
	}
	const noUpperBound = math.MaxInt64
	sameID := searchindex.Field("id", triage.LibraryID(m.Stored))
	seqs, _ := lookUpTerms(t, []searchindex.Term{sameID}, noUpperBound, allSegments)
	if len(seqs) < 2 { // one is m itself
		return nil
	}
	for _, other := range loadStates(t, seqs) {
		if other.seq == m.seq || !wasReplayed(other.state) {
			continue
		}
		p, err := findPlan(t, other.plan)
		if err != nil { // retention has removed the plan
			continue
		}
		for _, it := range p.itemsAt(t, []int64{other.seq}) {
			for _, letter := range loadMessages(t, []int64{other.seq}) {
				all = append(all, sentLetter{letter, p.Targets[it.target]})
			}
		}
	}
	return all
}

package failures

import (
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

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
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// A letter that names no queue goes to one that the filter names, if it is from that queue's own dead-letter queue.

// namedQueues returns the queues that f asks for by their whole names, also as alternatives to other conditions.
func (f Filter) namedQueues() (names []string) {
	var visit func(parts []*filter.Node)
	visit = func(parts []*filter.Node) {
		for _, n := range parts {
			if n.Is("queue") && !n.Wild() && n.Value != "" && !oneOf(n.Value, names...) {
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

// addOwners tells counts and buttons where a plan would send the letters that name no queue.
func addOwners(t *tx, backlogs []Backlog) {
	places := sync.OnceValue(func() []Place { return loadDrainedQueues(t) })
	for i, b := range backlogs {
		if b.Queue != "" {
			continue
		}
		candidates := []string{queuename.Source(b.Place)}
		for _, place := range places() {
			if place.Broker == b.Broker && place.Queue == b.Place {
				candidates = append(candidates, sourcesIn(t, place)...) // only they show the group of a topic
			}
		}
		for _, source := range candidates {
			if ownsOnEveryBroker(t, places(), b.Place, source) {
				backlogs[i].Owner = source
			}
		}
	}
}

// ownsOnEveryBroker is needed because a plan remembers only the name of a drained queue.
func ownsOnEveryBroker(t *tx, places []Place, name, source string) bool {
	return !slices.ContainsFunc(places, func(p Place) bool { return p.Queue == name && !isOwnQueue(t, p, source) })
}

func isOwnQueue(t *tx, place Place, source string) bool {
	letters := contents.DeadLetters{
		Queue:          queues.FailureQueue{Name: place.Queue, Role: queues.RoleDead},
		HasOtherGroups: func(source string) bool { return hasOtherGroups(t, Source{place.Broker, source}) },
		Sources:        func() []string { return sourcesIn(t, place) },
	}
	return t.scope.has(Source{place.Broker, source}) && letters.BelongTo(source)
}

// sourcesIn returns the queues that the letters of a place have ever named.
func sourcesIn(t *tx, place Place) (names []string) {
	for _, known := range t.knownSources() {
		if known.place == place.id && known.Queue != "" {
			names = append(names, known.Queue)
		}
	}
	return names
}

// hasOtherGroups reports whether a server watches several groups of the topic of a queue. Any may have written a letter.
func hasOtherGroups(t *tx, of Source) bool {
	topic, _, isGroup := strings.Cut(of.Queue, "/")
	others := 0
	for in := range loadSources(t, t.Now) {
		if in.Broker == of.Broker && in.Queue != of.Queue && strings.HasPrefix(in.Queue, topic+"/") {
			others++
		}
	}
	return others > 1 || isGroup && others > 0
}

// adopts reports whether a letter that names no queue goes to the owner of its dead-letter queue.
func (p *planRecord) adopts(m *broker.Stored) bool {
	return p.Owners[m.Queue] != "" && (p.AcceptWrappers || !moves.MayBeWrapper(m))
}

func (pb *planBuilder) countAdopted(r *parsedMessage) {
	if r.entry.OriginQueue != "" || !pb.adopts(r.Stored) {
		return
	}
	pb.addSource(Source{pb.brokerNames[r.queueID], pb.Owners[r.Queue]})
	if moves.MayBeWrapper(r.Stored) {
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

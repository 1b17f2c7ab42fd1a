package movecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/triage"
)

// A plan selects by a filter, and the user has given queues and flags. This file translates the queues, and
// [queuesession.FilterAsOnBroker] the flags. The result takes no message that the same words would leave on a broker.

// placeScope is some failure queues, and the sources whose messages the command takes from them.
type placeScope struct {
	places  []string
	sources []string // nil means any; "" stands for the dead letters that name none
}

// addScope adds a failure queue. Queues with the same sources share a scope, which keeps the filter short.
func addScope(scopes []placeScope, place string, sources []string) []placeScope {
	scopes = slices.Clone(scopes)
	i := slices.IndexFunc(scopes, func(scope placeScope) bool { return slices.Equal(scope.sources, sources) })
	if i < 0 {
		return append(scopes, placeScope{[]string{place}, sources})
	}
	scopes[i].places = slices.Concat(scopes[i].places, []string{place})
	return scopes
}

// storedScopes returns the scopes of the queues that the store drains.
func (s *storeSearch) storedScopes(ctx context.Context) (scopes []placeScope) {
	for _, place := range s.drained {
		if sources := s.sourcesIn(ctx, place); sources == nil || len(sources) > 0 {
			scopes = addScope(scopes, s.Broker.StoredPlace(place.Queue).Queue, sources)
		}
	}
	return scopes
}

// sourcesIn returns the sources whose messages the command takes from a drained queue, in each spelling that the stored
// messages use. It returns nil for any source, and an empty list for none.
func (s *storeSearch) sourcesIn(ctx context.Context, place triage.Place) []string {
	if place.Of == "" && !s.request.namedSourcesOnly {
		return nil
	}
	candidates := slices.Clone(s.request.sources)
	stored := s.Broker.StoredPlace(place.Queue)
	for _, backlog := range s.Broker.Store.Snapshot.Backlogs {
		if backlog.Broker == stored.Broker && backlog.Place == stored.Queue && !slices.Contains(candidates, backlog.Queue) {
			candidates = append(candidates, backlog.Queue)
		}
	}
	return slices.DeleteFunc(append([]string{}, candidates...), func(source string) bool { return !s.takesSource(ctx, place, source) })
}

// takesSource reports whether the command takes the messages in place that have failed in source, which may be "".
func (s *storeSearch) takesSource(ctx context.Context, place triage.Place, source string) bool {
	if source == "" {
		mayBeAnothers := place.Of != "" && place.Strict
		return !mayBeAnothers && (!s.request.namedSourcesOnly || s.takesUnnamedFrom(ctx, place))
	}
	source = broker.QueueName(ctx, s.Driver, source)
	isSource := func(name string) bool {
		name = broker.QueueName(ctx, s.Driver, name)
		return name == source || (place.ByTopic && queuename.Overlap(name, source))
	}
	isOfPlace := place.Of == "" || isSource(place.Of) || slices.ContainsFunc(place.Also, isSource)
	return isOfPlace && (!s.request.namedSourcesOnly || slices.Contains(s.request.sources, source))
}

// takesUnnamedFrom reports whether the dead letters in a place that name no queue belong to one of the named sources.
func (s *storeSearch) takesUnnamedFrom(ctx context.Context, place triage.Place) bool {
	return s.request.takesUnnamed && slices.ContainsFunc(s.request.sources, func(source string) bool {
		return s.Queues.IsOwnDeadLetterQueue(ctx, place.Queue, source, broker.Depth{})
	})
}

// withHolds returns the stored scopes together with the holds whose messages the plan takes.
func (s *storeSearch) withHolds() (scopes []placeScope) {
	if len(s.numbers) > 0 {
		scopes = s.scopes
	}
	for _, hold := range s.plannedHolds {
		var sources []string
		if s.request.namedSourcesOnly {
			sources = s.request.sources
		} else if len(s.numbers) == 0 { // No stored message leads the plan to the hold, so the filter must name its source.
			sources = []string{hold.Source}
		}
		scopes = addScope(scopes, hold.Queue, sources)
	}
	return scopes
}

// translate returns the filter for the messages of some scopes that a selection takes. There must be a scope.
func (s *storeSearch) translate(scopes []placeScope, selection triage.Selection) failures.Filter {
	words := queuesession.FilterAsOnBroker(selection)
	if len(scopes) == 1 {
		return storebackend.Join(scopes[0].filter(words), s.brokerFilter(), words)
	}
	var alternatives []string
	for _, scope := range scopes {
		alternatives = append(alternatives, "("+string(scope.filter(""))+")")
	}
	inAnyScope := failures.Filter(strings.Join(alternatives, " OR "))
	return storebackend.Join(inAnyScope, s.trustedSources(words, scopes), s.brokerFilter(), words)
}

// filter selects the scope's messages. beside is as in [storebackend.Names].
func (scope placeScope) filter(beside failures.Filter) failures.Filter {
	return storebackend.Join(storebackend.Names(beside, "place", scope.places...), storebackend.Names(beside, "queue", scope.sources...))
}

// trustedSources names the sources of a replay in a part of their own. If only a message's headers name its queue, a
// plan sends it there only if such a part names that queue too.
func (s *storeSearch) trustedSources(beside failures.Filter, scopes []placeScope) failures.Filter {
	if !s.request.namedSourcesOnly {
		return ""
	}
	var sources []string
	for _, scope := range scopes {
		sources = append(sources, scope.sources...)
	}
	slices.Sort(sources)
	return storebackend.Names(beside, "queue", slices.Compact(sources)...)
}

// brokerFilter names the command's broker, if the store has several.
func (s *storeSearch) brokerFilter() failures.Filter {
	return s.Broker.BrokerFilter(s.Broker.StoredPlace(s.drained[0].Queue))
}

// refuseExactNames refuses a typed filter to which the command's queues would be added as alternatives.
func refuseExactNames(selection triage.Selection) error {
	for _, part := range failures.Filter(selection.Filter.String()).Parts() {
		part = strings.TrimLeft(part, "( \t\r\n")
		if strings.HasPrefix(part, "queue:=") || strings.HasPrefix(part, "place:=") {
			return cmdutil.Usagef("name queues either with := in the filter, or before it")
		}
	}
	return nil
}

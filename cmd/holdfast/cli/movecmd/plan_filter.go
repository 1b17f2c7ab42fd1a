package movecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// A plan selects by a filter, and the user has given queues and flags. The two differ in small ways: for example, a
// filter may see values that a console hides from the command. So this file guesses a filter, and lets the store
// confirm that it selects exactly the messages that the command has found. Failing that, it lists the messages by their
// numbers.

// maxSuggestedNumbers is how many messages a filter names one by one.
const maxSuggestedNumbers = 100

// findFilter returns the filter for exactly the messages that were found, or "" if there is none. advice is what to
// tell the user if the plan does not run.
func (s *storeSearch) findFilter(ctx context.Context) (selected failures.Filter, advice string) {
	store := s.Broker.Store
	inQueues := s.filterOfDrainedQueues()
	if s.request.noPlanReason != "" {
		return "", s.request.noPlanReason
	}
	if !s.hasMatches() {
		if why := s.whyRetryingStays(ctx); why != "" {
			return "", why
		}
		return "", "no failed message fits. To see what the store has: " + store.Command("messages", inQueues.And("state", "all"))
	}

	// If hidden values may change what matches, only the store, which sees them, can say that the numbers are right.
	mayBeMisled := s.Broker.HasMaskedValues && readsContent(s.selection)
	// Numbers cannot select held messages, which are not in the store, or the later failures of a plan that keeps
	// trying.
	needsMoreThanNumbers := len(s.plannedHolds) > 0 || s.request.action.Schedule.KeepTrying
	// Apart from those cases, a single message is simply named by its number.
	if len(s.numbers) > 1 || mayBeMisled || needsMoreThanNumbers {
		if selected, messages := s.guessFilter(ctx, inQueues); selected != "" {
			return selected, s.request.adviceToGiveWhy(store, selected, messages)
		}
	}
	if mayBeMisled {
		return "", "the console hides values that may change what this selects. Give the filter without the queue, as in: " +
			store.Command("messages", inQueues+" "+queuesession.FilterOf(s.selection))
	}
	if len(s.numbers) > maxSuggestedNumbers {
		return "", fmt.Sprintf("no filter selects exactly these %d messages. Take them with --limit %d at a time, or add words to this search: %s",
			len(s.numbers), maxSuggestedNumbers, store.Command("messages", inQueues))
	}
	selected = s.limitToSources(storebackend.NumberFilter(s.numbers...), s.trustedSources())
	return selected, s.request.adviceToGiveWhy(store, selected, len(s.numbers))
}

// filterOfDrainedQueues selects all messages that the store has taken from the command's queues, of which there must be
// at least one. In a filter, "place" is the failure queue from which a message was taken. The result names the broker
// only if the store has several.
func (s *storeSearch) filterOfDrainedQueues() (selected failures.Filter) {
	for _, place := range s.drained {
		selected = selected.And("place", s.Broker.StoredPlace(place.Queue).Queue)
	}
	brokerName := s.Broker.StoredPlace(s.drained[0].Queue).Broker
	if slices.ContainsFunc(s.Broker.Store.Snapshot.Places, func(p failures.Place) bool { return p.Broker != brokerName }) {
		selected = selected.And("broker", brokerName)
	}
	return selected
}

// guessFilter translates the command's flags. It returns "" if the store selects other messages with the result. The
// filter is pinned to the present, so that it does not take messages that fail later, unless the plan keeps trying.
func (s *storeSearch) guessFilter(ctx context.Context, inQueues failures.Filter) (selected failures.Filter, messages int) {
	store := s.Broker.Store
	var sourcesOfHolds []string
	held := 0
	for _, hold := range s.plannedHolds {
		inQueues = inQueues.And("place", hold.Queue)
		sourcesOfHolds = append(sourcesOfHolds, hold.Source)
		held += hold.Count
	}
	guess := inQueues + " " + queuesession.FilterOf(s.selection)
	if len(s.numbers) == 0 { // No stored message leads the plan to the holds, so the filter must name their sources.
		const lastNumber = 0
		return storebackend.AndAnyOf(guess, "queue", sourcesOfHolds...).Pinned(store.Snapshot.At, lastNumber), held
	}
	// Try the filter with the trusted sources, which may be none, and then with the named ones. Numbers rise, so the
	// highest one that was found shuts out later failures.
	for _, sources := range [][]string{s.trustedSources(), s.request.sources} {
		candidate := s.limitToSources(guess, sources).Pinned(store.Snapshot.At, slices.Max(s.numbers))
		if store.SelectsExactly(ctx, candidate, s.numbers) {
			return candidate, queuesession.CapAtLimit(len(s.numbers)+held, s.request.selector.Limit)
		}
	}
	return "", 0
}

// limitToSources narrows a filter to these sources, and to the dead letters without one if the command takes those.
func (s *storeSearch) limitToSources(selected failures.Filter, sources []string) failures.Filter {
	selected = storebackend.AndAnyOf(selected, "queue", sources...)
	if s.hasUnnamed {
		selected = selected.And("queue", "")
	}
	return selected
}

// trustedSources returns the named sources in each spelling that the stored messages use. If only a message's headers
// name its queue, a plan sends it there only if the filter names that queue too.
func (s *storeSearch) trustedSources() []string {
	if !s.request.namedSourcesOnly {
		return nil
	}
	sources := slices.Clone(s.request.sources)
	for oldSpelling, current := range s.Broker.OldSpellings {
		if slices.Contains(s.request.sources, current) {
			sources = append(sources, oldSpelling)
		}
	}
	return sources
}

// readsContent reports whether a selection looks at parts of a message in which values may be hidden.
func readsContent(selection triage.Selection) bool {
	hasText := selection.Filter.String() != "" || selection.Error != ""
	return hasText || len(selection.Groups)+len(selection.Headers)+len(selection.Fields) > 0
}

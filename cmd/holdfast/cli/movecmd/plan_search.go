package movecmd

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// storeSearch finds the messages in a failure store that a command would have taken if they were still in their queues.
// [preparePlan] calls its methods in order, and each fills some fields.
type storeSearch struct {
	*queuesession.Session
	request   planRequest // confirmOrigins and decideOnHeld adjust this copy
	selection triage.Selection

	drained  []triage.Place        // the command's queues that the store drains
	onBroker []queuesession.Target // its other queues

	numbers    []int64 // the store's numbers of the selected messages, ascending
	hasUnnamed bool    // some of those are dead letters that name no queue

	plannedHolds   []contents.Hold // the hold queues whose failed messages a replay's plan would take
	plannedHeldIDs []string        // the values of --id that name those messages
	otherHolds     []contents.Hold
}

func (s *storeSearch) hasMatches() bool { return len(s.numbers)+len(s.plannedHolds) > 0 }

// divideQueues divides the command's queues into those that the store drains and the others. namesQueues says that the
// user has asked for these very queues, so that one in an unreadable store is an error.
func (s *storeSearch) divideQueues(ctx context.Context, namesQueues bool) error {
	targets := s.Queues.TargetsOf(s.request.sources)
	if len(s.request.sources) == 0 {
		all, notices, err := s.Queues.Discover(ctx)
		notices.Print(s.Runtime)
		if err != nil {
			return err
		}
		for _, q := range all {
			if !q.Role.Returns() { // Messages in holds and delay queues come back by themselves.
				targets = append(targets, queuesession.Target{Place: triage.Place{Queue: q.Name}})
			}
		}
	}
	for _, target := range targets {
		place, err := s.Broker.Locate(ctx, target.Queue)
		switch {
		case err != nil && namesQueues:
			return err
		case err != nil: // Another team's store must not keep users from their own queues.
			s.Runtime.Warnf("%v", err)
			s.Coverage.Incomplete = true
		case place == nil:
			s.onBroker = append(s.onBroker, target)
		default:
			s.drained = append(s.drained, target.Place)
		}
	}
	return nil
}

// confirmOrigins asks a person about the queues that only headers name, as [originClaims.confirm] does on a broker. A
// plan trusts the queues that its filter names. So if the person confirms any, the request is limited to the confirmed
// and the proven queues. hasUnconfirmed says that this leaves messages out.
func (s *storeSearch) confirmOrigins(ctx context.Context) (hasUnconfirmed bool, err error) {
	if !s.request.confirmsOrigins || !s.request.satisfiesAuditLog(s.Runtime) {
		return false, nil
	}
	var claims originClaims
	var seen, untrusted []string
	hasConfirmed := false
	for _, place := range s.drained {
		sources, err := s.findSources(ctx, place, &claims)
		if err != nil {
			return false, err
		}
		known := slices.DeleteFunc(slices.Clone(sources), func(source string) bool { return source == "" })
		confirmed := claims.confirm(ctx, s.Runtime, place.Queue, known, s.request.action.DryRun)
		hasConfirmed = hasConfirmed || len(confirmed) > 0
		seen = append(seen, sources...)
		for _, source := range sources {
			isProven := source != "" && claims.count(place.Queue, source) == 0
			if !isProven && !slices.Contains(confirmed, source) {
				// One filter covers all failure queues, so a source that is in doubt in one is left out of all.
				untrusted = append(untrusted, source)
			}
		}
	}
	if !hasConfirmed {
		return false, nil
	}
	slices.Sort(seen)
	s.request.sources = slices.DeleteFunc(slices.Compact(seen), func(source string) bool { return slices.Contains(untrusted, source) })
	s.request.namedSourcesOnly = true
	return len(untrusted) > 0, nil
}

// findSources returns the sources of the selected messages in a place, and adds those messages to claims. A message
// whose source is unknown, or may be a delay queue, has the source "".
func (s *storeSearch) findSources(ctx context.Context, place triage.Place, claims *originClaims) ([]string, error) {
	sources := map[string]bool{}
	_, err := triage.List(ctx, s.Broker, place, s.listOptions(), func(m *broker.Stored) error {
		claims.add(place.Queue, m)
		source := triage.Source(m)
		if triage.MayBeDelayed(m) {
			source = ""
		}
		sources[source] = true
		return nil
	})
	return slices.Sorted(maps.Keys(sources)), err
}

func (s *storeSearch) listOptions() triage.ListOptions {
	return triage.ListOptions{Select: s.selection, Limit: s.request.selector.Limit}
}

// findNumbers scans the stored places for the selected messages.
func (s *storeSearch) findNumbers(ctx context.Context) error {
	var numbers []int64
	for _, place := range s.drained {
		var unnamed []int64
		outcome, err := triage.List(ctx, s.Broker, place, s.listOptions(), func(m *broker.Stored) error {
			number := int64(m.Position) + 1 // A scan gives a stored message its number, minus one, as its position.
			source := triage.Source(m)
			if !s.request.namedSourcesOnly || slices.Contains(s.request.sources, source) {
				numbers = append(numbers, number)
			} else if source == "" {
				unnamed = append(unnamed, number)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if outcome.Refused > 0 { // Several messages have one --id. The plan would take the first, which may be the wrong one.
			return ambiguousIDError("done", place.Queue)
		}
		if len(unnamed) > 0 && s.takesUnnamedFrom(ctx, place) {
			s.hasUnnamed = true
			numbers = append(numbers, unnamed...)
		}
	}
	slices.Sort(numbers)
	s.numbers = numbers[:queuesession.CapAtLimit(len(numbers), s.request.selector.Limit)]
	return nil
}

// takesUnnamedFrom reports whether the dead letters in a place that name no queue belong to one of the named sources.
func (s *storeSearch) takesUnnamedFrom(ctx context.Context, place triage.Place) bool {
	return s.request.takesUnnamed && slices.ContainsFunc(s.request.sources, func(source string) bool {
		return s.Queues.IsOwnDeadLetterQueue(ctx, place.Queue, source, broker.Depth{})
	})
}

func (s *storeSearch) restFacts() restFacts {
	snapshot := &s.Broker.Store.Snapshot
	isDeadLetterQueue := func(place triage.Place) bool { return s.Queues.Describe(place.Queue).Role == queues.RoleDead }
	return restFacts{
		canSend:              s.request.sendRest != nil && len(s.request.sources) > 0,
		isOtherBroker:        s.Broker.StoredMayBeFromOtherBroker,
		needsApproval:        snapshot.Policy.Approval,
		isTeamMember:         !snapshot.Whole, // The user's role covers only some queues.
		isScheduled:          s.request.action.Schedule.Unattended(),
		storeHasDeadLetters:  slices.ContainsFunc(s.drained, isDeadLetterQueue),
		brokerHasDeadLetters: slices.ContainsFunc(s.onBroker, func(target queuesession.Target) bool { return isDeadLetterQueue(target.Place) }),
	}
}

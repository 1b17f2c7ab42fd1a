package movecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// storeSearch has a failure store find the messages that a command would have taken if they were still in their queues.
// [preparePlan] calls its methods in order, and each fills some fields.
type storeSearch struct {
	*queuesession.Session
	request   planRequest // confirmOrigins and decideOnHeld adjust this copy
	selection triage.Selection

	drained  []triage.Place        // the command's queues that the store drains
	onBroker []queuesession.Target // its other queues

	scopes    []placeScope     // of the drained queues
	numbers   []int64          // of the selected stored messages, ascending, and within the limit
	unchecked triage.Unchecked // the messages that the store could not judge

	// onlyNumbersFit says that the store's filter selects other messages than the command means: see plan_scan.go.
	onlyNumbersFit bool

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

// selectStored asks the store which of its messages the command takes.
func (s *storeSearch) selectStored(ctx context.Context) error {
	if err := refuseExactNames(s.selection); err != nil {
		return err
	}
	for _, place := range s.drained { // The count warns of the messages that the store has not taken yet.
		if _, err := s.Broker.Depth(ctx, place.Queue); err != nil {
			return err
		}
	}
	s.numbers = nil
	s.onlyNumbersFit = false
	if s.scopes = s.storedScopes(ctx); len(s.scopes) == 0 {
		return nil
	}
	var err error
	if s.numbers, s.unchecked, err = s.findNumbers(ctx, s.selection); err != nil {
		return err
	}
	if err := s.scanIfNeeded(ctx); err != nil {
		return err
	}
	err = s.countInexact(ctx)
	s.numbers = s.numbers[:queuesession.CapAtLimit(len(s.numbers), s.request.selector.Limit)]
	return err
}

// findNumbers returns all stored messages that the translated selection takes, as of the command's start.
func (s *storeSearch) findNumbers(ctx context.Context, selection triage.Selection) ([]int64, triage.Unchecked, error) {
	store := s.Broker.Store
	const noLimit = 0
	return store.FindNumbers(ctx, s.translate(s.scopes, selection).Pinned(store.Snapshot.At, store.Snapshot.Newest), noLimit)
}

// countInexact records how many messages a removal leaves only because it reads its flags strictly.
func (s *storeSearch) countInexact(ctx context.Context) error {
	loose := s.selection
	loose.Exact = false
	if s.selection.LeftOut == nil || queuesession.FilterAsOnBroker(loose) == queuesession.FilterAsOnBroker(s.selection) {
		return nil
	}
	numbers, _, err := s.findNumbers(ctx, loose)
	s.selection.LeftOut(s.drained[0].Queue, len(without(numbers, s.numbers)))
	return err
}

// without returns the numbers of a that b lacks. b must be ascending.
func without(a, b []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(a), func(n int64) bool {
		_, isInB := slices.BinarySearch(b, n)
		return isInB
	})
}

// findFilter returns the filter of the plan, or "" if there can be no plan. advice is what to tell the user if the plan
// does not run.
func (s *storeSearch) findFilter(ctx context.Context) (selected failures.Filter, advice string) {
	store := s.Broker.Store
	messages := len(s.numbers)
	switch {
	case s.request.noPlanReason != "":
		return "", s.request.noPlanReason
	case !s.hasMatches():
		return "", s.whyNothingFits(ctx)
	case s.isByNumbers() && messages > storebackend.MaxNumbersInFilter:
		return "", fmt.Sprintf("this selects %d messages by something that the store's filters do not see, such as a hidden value. "+
			"Select them by something else, or take them with --limit %d at a time", messages, storebackend.MaxNumbersInFilter)
	case s.isByNumbers():
		selected = storebackend.Join(storebackend.NumberFilter(s.numbers...), s.trustedSources("", s.scopes))
	default:
		for _, hold := range s.plannedHolds {
			messages += hold.Count
		}
		// Numbers rise, so the highest one shuts out the messages that fail later.
		highest := slices.Max(append([]int64{0}, s.numbers...))
		selected = s.translate(s.withHolds(), s.selection).Pinned(store.Snapshot.At, highest)
	}
	return selected, s.request.adviceToGiveWhy(store, selected, queuesession.CapAtLimit(messages, s.request.selector.Limit))
}

// isByNumbers reports whether the plan's filter lists the stored messages. After --id, that spares the plan a second
// search. But numbers cannot select held messages, or the later failures of a plan that keeps trying.
func (s *storeSearch) isByNumbers() bool {
	needsMore := len(s.plannedHolds) > 0 || s.request.action.Schedule.KeepTrying
	areFewIDs := len(s.selection.IDs) > 0 && len(s.numbers) <= storebackend.MaxNumbersInFilter
	return len(s.numbers) > 0 && (s.onlyNumbersFit || (areFewIDs && !needsMore))
}

func (s *storeSearch) whyNothingFits(ctx context.Context) string {
	if why := s.whyRetryingStays(ctx); why != "" {
		return why
	}
	var places []string
	for _, place := range s.drained {
		places = append(places, s.Broker.StoredPlace(place.Queue).Queue)
	}
	all := storebackend.Join(storebackend.Names("", "place", places...), s.brokerFilter(), "state:all")
	return "no failed message fits. To see what the store has: " + s.Broker.Store.Command("messages", all)
}

// confirmOrigins asks a person about the queues that only headers name, as [originClaims.confirm] does on a broker. A
// plan trusts the queues that its filter names. So if the person confirms any, the selection is limited to the confirmed
// and the proven queues. hasUnconfirmed says that this leaves messages out.
func (s *storeSearch) confirmOrigins(ctx context.Context) (hasUnconfirmed bool, err error) {
	if !s.request.confirmsOrigins || !s.request.satisfiesAuditLog(s.Runtime) || len(s.numbers) == 0 {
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
	return len(untrusted) > 0, s.selectStored(ctx)
}

// findSources returns the sources of the selected messages in a place, and adds those messages to claims. A message
// whose source is unknown, or may be a delay queue, has the source "".
func (s *storeSearch) findSources(ctx context.Context, place triage.Place, claims *originClaims) ([]string, error) {
	sources := map[string]bool{}
	_, err := triage.List(ctx, s.Broker.Among(s.numbers), place, triage.ListOptions{}, func(m *broker.Stored) error {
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

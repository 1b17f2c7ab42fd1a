package movecmd

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// The store selects a command's messages, but its filters do not see everything. They never see hidden values, on which
// a person with access to the database may still select. Nor do they see whether two messages with one id differ, or
// where the route of a dead letter without a source leads. In those cases the command reads the messages itself. If
// that changes the selection, its plan lists them by their numbers, which also keeps a hidden value out of the audit log.

// scanIfNeeded corrects s.numbers by what only whole messages show.
func (s *storeSearch) scanIfNeeded(ctx context.Context) error {
	words := s.readWords()
	store := s.Broker.Store
	policy := &store.Snapshot.Policy
	hasSecrets := len(policy.SensitiveKeys) > 0
	hides := hasSecrets || len(policy.Hide.Fields)+len(policy.Hide.Headers) > 0
	mayMeanHidden := words.mayMeanHidden(hides, s.unchecked.Count > 0) || (words.namesGroup && hasSecrets)
	if store.Remote() && hides && (words.compares || words.searchesText) {
		s.Broker.WarnOfMasks()
	}
	switch {
	case !store.Remote() && (mayMeanHidden || words.mayBeStartOfID):
		return s.scan(ctx, nil)
	case len(s.numbers) > 0 && s.mayHaveTooMany(words):
		return s.scan(ctx, s.numbers)
	}
	return nil
}

// mayHaveTooMany reports whether a message that the store has selected may turn out not to be meant.
func (s *storeSearch) mayHaveTooMany(words selectionWords) bool {
	return len(s.selection.IDs) > 0 || words.mayBeStartOfID || s.takesUnnamedOfSharedQueue()
}

// selectionWords says what a selection looks at.
type selectionWords struct {
	compares     bool // a header, a field or a key
	searchesText bool // words, or a part of the error
	excludesText bool // one of those is negated
	namesGroup   bool // the store keeps secret messages in one group, whatever their errors

	// mayBeStartOfID says that a part could match the start of an id. A store accepts eight characters of any long id,
	// and a queue eight or more of Holdfast's own.
	mayBeStartOfID bool
}

// mayMeanHidden reports whether hidden values may change what the words select. A comparison leaves each message
// unchecked in which it meets one. A search for a text cannot tell, and some headers are hidden without any rule, so its
// negation is never safe.
func (w selectionWords) mayMeanHidden(storeHasRules, leftUnchecked bool) bool {
	return (w.compares && leftUnchecked) || (w.searchesText && storeHasRules) || w.excludesText
}

func (s *storeSearch) readWords() selectionWords {
	flags := s.selection
	words := selectionWords{
		compares: len(flags.Headers)+len(flags.Fields)+len(flags.Keys) > 0, searchesText: flags.Error != "", namesGroup: len(flags.Groups) > 0,
	}
	root, err := filter.Parse(flags.Filter.String(), time.Now())
	if err != nil { // The selection was checked before.
		return words
	}
	for c := range root.Conditions() {
		switch {
		case c.Kind == filter.Comparison:
			words.compares = true
		case c.Name == "group":
			words.namesGroup = true
		case c.Kind == filter.Words, !slices.Contains([]string{"queue", "place", "reason", "since", "before"}, c.Name):
			words.searchesText = true // A field such as host: may come from a hidden header.
			words.excludesText = words.excludesText || c.Negated
		}
		words.mayBeStartOfID = words.mayBeStartOfID || mayBeStartOfID(c)
	}
	return words
}

func mayBeStartOfID(c *filter.Node) bool {
	const startOfID = 8
	return (c.Is("id") && len(c.Value) >= startOfID) || (c.Kind == filter.Words && len(c.Value) == startOfID)
}

// takesUnnamedOfSharedQueue reports whether the command takes dead letters without a source from a queue that other
// sources may use too. It must leave those whose route leads only to the others.
func (s *storeSearch) takesUnnamedOfSharedQueue() bool {
	takesUnnamed := slices.ContainsFunc(s.scopes, func(scope placeScope) bool { return slices.Contains(scope.sources, "") })
	return takesUnnamed && slices.ContainsFunc(s.drained, func(place triage.Place) bool { return place.Of != "" })
}

// scan applies the selection as on a broker, to the stored messages with these numbers, or to all if among is nil.
func (s *storeSearch) scan(ctx context.Context, among []int64) error {
	options := triage.ListOptions{Select: s.selection}
	options.Select.LeftOut = nil // countInexact reports those.
	var scanned []int64
	for _, place := range s.drained {
		takes := map[string]bool{} // by source
		outcome, err := triage.List(ctx, s.Broker.Among(among), place, options, func(m *broker.Stored) error {
			source := triage.Source(m)
			if _, isKnown := takes[source]; !isKnown {
				takes[source] = s.takesSource(ctx, place, source)
			}
			// A scan gives a stored message its number, minus one, as its position.
			if number := int64(m.Position) + 1; takes[source] && number <= s.Broker.Store.Snapshot.Newest {
				scanned = append(scanned, number)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if outcome.Refused > 0 { // Several messages have one --id. The plan would take the first, which may be the wrong one.
			return ambiguousIDError("done", place.Queue)
		}
	}
	if among == nil {
		s.unchecked = triage.Unchecked{} // The scan has warned of those that it could not judge either.
	}
	slices.Sort(scanned)
	scanned = slices.Compact(scanned)
	added, dropped := without(scanned, s.numbers), without(s.numbers, scanned)
	s.numbers = scanned
	if len(added) == 0 && len(dropped) > 0 { // A running plan may have closed them since the store's answer.
		again, _, err := s.findNumbers(ctx, s.selection)
		if err != nil {
			return err
		}
		dropped = without(again, scanned)
	}
	s.onlyNumbersFit = len(added)+len(dropped) > 0
	return nil
}

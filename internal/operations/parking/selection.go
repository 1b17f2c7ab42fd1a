package parking

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Selects reports whether the person has chosen the messages.
func (r Request) Selects() bool { return len(r.IDs)+len(r.MessageIDs) > 0 || r.Filter != "" }

// Validate checks the selection, so that no consumer is stopped for a mistake.
func (r Request) Validate() error {
	if slices.Contains(r.IDs, "") || slices.Contains(r.MessageIDs, "") {
		return errors.New("an id is empty")
	}
	filter, err := triage.ParseFilter(r.Filter, time.Now())
	if err == nil && r.Filter != "" && filter.String() == "" {
		return errors.New("the filter is empty")
	}
	return err
}

// selector turns a request into the selection for a driver. The selection matches ids and filters in the same way as
// the other commands do.
type selector struct {
	queues.Selection
	view func(*broker.Stored) *broker.Stored // returns the message as the filter may see it

	// negated is NOT (filter). A message matches neither of them if a value cannot be read or compared. undecided
	// counts such messages.
	filter, negated triage.Selection
	undecided       int
}

func (p Parker) newSelector(r Request) (s *selector, err error) {
	s = &selector{view: func(m *broker.Stored) *broker.Stored { return m }}
	if p.SelectsShown {
		s.view = p.Show
	}
	s.Selection = queues.Selection{IDs: r.IDs, MessageIDs: r.MessageIDs, HasID: s.hasID}
	if err := r.Validate(); err != nil || r.Filter == "" {
		return s, err
	}
	s.Filter = s.matches
	s.filter.Filter, err = triage.ParseFilter(r.Filter, time.Now())
	// If the negation cannot be parsed, it matches everything, and no message counts as undecided.
	s.negated.Filter, _ = triage.ParseFilter("NOT ("+r.Filter+")", time.Now())
	return s, err
}

func (s *selector) matches(m *broker.Stored) bool {
	m = s.view(m)
	if s.filter.Match(m, time.Now()) {
		return true
	}
	if !s.negated.Match(m, time.Now()) {
		s.undecided++
	}
	return false
}

// hasID reports whether m has this id. An id in a header counts only if the view shows that header.
func (s *selector) hasID(m *broker.Stored, id string) bool {
	isInVisibleHeader := queues.HasIDInHeader(m, id) && queues.HasIDInHeader(s.view(m), id)
	return isInVisibleHeader || triage.Selection{IDs: []string{id}}.Match(m, time.Now())
}

func (s *selector) doubts() []string {
	if s.undecided == 0 {
		return nil
	}
	return []string{"the filter has left out " + textfmt.Count(s.undecided, "message") + " in which it could not read or compare a value"}
}

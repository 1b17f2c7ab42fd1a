package parking

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/queues"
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

// selector gives a driver the matcher of the other commands.
type selector struct {
	queues.Selection
	view func(*broker.Stored) *broker.Stored

	filter, opposite triage.Selection
	unreadable       int // messages that match neither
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
	s.opposite.Filter, _ = triage.ParseFilter("NOT ("+r.Filter+")", time.Now()) // without it, nothing counts as unreadable
	return s, err
}

func (s *selector) matches(m *broker.Stored) bool {
	m = s.view(m)
	if s.filter.Match(m, time.Now()) {
		return true
	}
	if !s.opposite.Match(m, time.Now()) {
		s.unreadable++
	}
	return false
}

func (s *selector) hasID(m *broker.Stored, id string) bool {
	return queues.HasIDInHeader(m, id) && queues.HasIDInHeader(s.view(m), id) || triage.Selection{IDs: []string{id}}.Match(m, time.Now())
}

func (s *selector) doubts() []string {
	if s.unreadable == 0 {
		return nil
	}
	return []string{"the filter has left out " + textfmt.Count(s.unreadable, "message") + " in which it could not read or compare a value"}
}

package queues

import (
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// MaxSelected is how many messages of a queue or a partition are read to find those that a person has selected.
const MaxSelected = 10_000

// NoPosition is for a message whose place in the queue is not known, so that no id such as #1 names it.
const NoPosition = -1

// Selection is a person's choice among the waiting messages. A message must have one of the ids, if there are any, and
// match the filter, if there is one. Without either, the driver looks for suspects.
type Selection struct {
	// IDs are those that a search has printed, or any others. MessageIDs differ only where an id could be of both kinds.
	IDs, MessageIDs []string

	// HasID reports whether the other commands know a message by this id. It may be nil.
	HasID func(m *broker.Stored, id string) bool

	Filter func(*broker.Stored) bool
}

// IsEmpty reports whether nothing is selected.
func (s Selection) IsEmpty() bool { return len(s.IDs)+len(s.MessageIDs) == 0 && s.Filter == nil }

// Picker applies a selection to the messages of one search. Each id takes the first message that has it.
type Picker struct {
	selection Selection

	// Wanted are the ids that are not found yet.
	Wanted []string
}

// NewPicker has found nothing yet.
func (s Selection) NewPicker() *Picker {
	return &Picker{selection: s, Wanted: slices.Concat(s.IDs, s.MessageIDs)}
}

func (p *Picker) hasIDs() bool { return len(p.selection.IDs)+len(p.selection.MessageIDs) > 0 }

// Pick reports whether m is selected. ownIDs are the driver's names for it.
func (p *Picker) Pick(m *broker.Stored, ownIDs ...string) bool {
	if !p.hasIDs() {
		return p.selection.Filter(m)
	}
	names := func(id string) bool {
		if slices.Contains(ownIDs, id) {
			return true
		}
		return p.selection.HasID != nil && p.selection.HasID(m, id)
	}
	i := slices.IndexFunc(p.Wanted, names)
	if i < 0 {
		return false
	}
	if p.selection.Filter != nil && !p.selection.Filter(m) {
		return false
	}
	first := p.Wanted[i]
	p.Wanted = slices.Delete(p.Wanted, i, i+1)
	// A repeated id takes the next equal message. Two ids of one message take it once.
	p.Wanted = slices.DeleteFunc(p.Wanted, func(id string) bool { return id != first && names(id) })
	return true
}

// Done reports whether no further message can be selected.
func (p *Picker) Done() bool { return p.hasIDs() && len(p.Wanted) == 0 }

package queues

import (
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// MaxSelected is how many messages of a queue or a partition are read to find those that a person has selected.
const MaxSelected = 10_000

// NoPosition is the Position of a message whose index in its queue is not known. An id such as #1, which means the
// first message, then cannot name it.
const NoPosition = -1

// Selection is a person's choice of the waiting messages that holdfast park should take. A message must have one of the
// ids, if there are any, and match the filter, if there is one. Without either, the driver looks for suspects.
type Selection struct {
	// IDs are usually the driver's own names for messages, which a search has printed. MessageIDs are usually the
	// producer's ids. Each list also accepts the other kind. They differ on JetStream, where a number in MessageIDs is
	// a stream sequence only if no message has it as its id.
	IDs, MessageIDs []string

	// HasID reports whether other commands, such as peek, know a message by this id. It may be nil.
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

// NewPicker returns a picker that has found nothing yet.
func (s Selection) NewPicker() *Picker {
	return &Picker{selection: s, Wanted: slices.Concat(s.IDs, s.MessageIDs)}
}

func (p *Picker) hasIDs() bool { return len(p.selection.IDs)+len(p.selection.MessageIDs) > 0 }

// Pick reports whether m is selected, and then removes its ids from Wanted. driverIDs are the driver's names for m. The
// selection must not be empty.
func (p *Picker) Pick(m *broker.Stored, driverIDs ...string) bool {
	if !p.hasIDs() {
		return p.selection.Filter(m)
	}
	namesMessage := func(id string) bool {
		if slices.Contains(driverIDs, id) {
			return true
		}
		return p.selection.HasID != nil && p.selection.HasID(m, id)
	}
	i := slices.IndexFunc(p.Wanted, namesMessage)
	if i < 0 {
		return false
	}
	if p.selection.Filter != nil && !p.selection.Filter(m) {
		return false
	}
	matchedID := p.Wanted[i]
	p.Wanted = slices.Delete(p.Wanted, i, i+1)
	// Other ids of this message are found too. But if the same id was given twice, its repeat stays wanted, and takes
	// the next message that has it.
	p.Wanted = slices.DeleteFunc(p.Wanted, func(id string) bool { return id != matchedID && namesMessage(id) })
	return true
}

// Done reports whether no further message can be selected.
func (p *Picker) Done() bool { return p.hasIDs() && len(p.Wanted) == 0 }

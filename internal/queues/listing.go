package queues

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Listing is a catalog's answer. Without gaps, no other queue has failed messages; see also [Catalog.AddBlindSpots].
type Listing struct {
	// Source is the work queue that was asked for. It is empty for all queues, and if the name is a dead-letter queue's.
	Source string
	Queues []FailureQueue
	Gaps   []Gap

	// Whole is true if it was asked for all queues.
	Whole bool

	final bool // a search would be in vain, or was not asked for
}

// Gap is something that was not read.
type Gap struct {
	Queue string `json:"queue,omitempty"` // empty if queues may be missing
	Why   string `json:"why"`
}

// String returns a phrase for people.
func (g Gap) String() string { return cmp.Or(g.Queue, "queues may be missing") + ": " + g.Why }

// Kept returns the queues whose messages wait for a person.
func (l *Listing) Kept() []FailureQueue {
	return slices.DeleteFunc(slices.Clone(l.Queues), func(q FailureQueue) bool { return q.Role.Returns() })
}

// IsFinal reports whether only a parked queue was looked up: its name was given, or the broker does not answer.
func (l *Listing) IsFinal() bool { return l.final }

// IsUnlisted reports whether the search for failure queues has failed as a whole.
func (l *Listing) IsUnlisted() bool {
	return slices.ContainsFunc(l.Gaps, func(g Gap) bool { return g.Queue == "" })
}

// Merge adds the queues and gaps of other that l lacks.
func (l *Listing) Merge(other Listing) {
	for _, q := range other.Queues {
		l.add(q)
	}
	for _, gap := range other.Gaps {
		l.addGap(gap.Queue, errors.New(gap.Why))
	}
}

func (l *Listing) has(queue string) bool {
	return slices.ContainsFunc(l.Queues, func(q FailureQueue) bool { return q.Name == queue })
}

func (l *Listing) add(q FailureQueue) {
	if !l.has(q.Name) {
		l.Queues = append(l.Queues, q)
	}
}

func (l *Listing) addGap(queue string, err error) {
	if err == nil {
		return
	}
	gap := Gap{Queue: queue, Why: strings.ReplaceAll(err.Error(), "\n", "; ")}
	if !slices.Contains(l.Gaps, gap) {
		l.Gaps = append(l.Gaps, gap)
	}
}

// addUnexplained names queues instead of browsing them, which would mark a stopped service's work as redelivered.
func (l *Listing) addUnexplained(names []string) {
	const maxNames = 10
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), maxNames)], ", ")
	if len(names) > maxNames {
		list += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	l.addGap("", fmt.Errorf("nobody consumes the messages in %s. If they have failed, run holdfast parked --from QUEUE", list))
}

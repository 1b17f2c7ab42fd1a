package queues

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Listing is a [Catalog]'s answer: the failure queues that it has found, and what it could not read (the gaps). If it
// has no gaps, no other queue has failed messages; see also [Catalog.AddBlindSpots].
type Listing struct {
	// Source is the work queue whose failure queues these are. It is empty in a listing of the whole broker, and if the
	// caller has named a dead-letter queue.
	Source string
	Queues []FailureQueue
	Gaps   []Gap

	// Whole is true in a listing of the whole broker.
	Whole bool

	final bool // callers should look for no further queues: see [Listing.IsFinal]
}

// Gap is a reason why a listing may lack failed messages, such as a queue that could not be read.
type Gap struct {
	Queue string `json:"queue,omitempty"` // empty if the gap concerns no single queue, as when the list has failed
	Why   string `json:"why"`
}

// String returns a phrase for people.
func (g Gap) String() string { return cmp.Or(g.Queue, "queues may be missing") + ": " + g.Why }

// Kept returns the queues whose messages wait for a person. It leaves out those whose messages return by themselves.
func (l *Listing) Kept() []FailureQueue {
	return slices.DeleteFunc(slices.Clone(l.Queues), func(q FailureQueue) bool { return q.Role.Returns() })
}

// IsFinal reports whether the listing has just one parked queue, and callers should look for no others. That is so if
// the person has named that parked queue, or if the broker is unreachable or refuses the login.
func (l *Listing) IsFinal() bool { return l.final }

// IsUnlisted reports whether entire failure queues may be missing from the listing, as when the broker's list has
// failed.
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

// addGap records err as a gap, unless it is nil or already recorded. queue may be "".
func (l *Listing) addGap(queue string, err error) {
	if err == nil {
		return
	}
	gap := Gap{Queue: queue, Why: strings.ReplaceAll(err.Error(), "\n", "; ")}
	if !slices.Contains(l.Gaps, gap) {
		l.Gaps = append(l.Gaps, gap)
	}
}

// addUnexplained adds a gap for the queues that are [FailureQueue].Unexplained. The catalog does not browse them to
// find out what they are: they may have the work of a stopped service, which a read would mark as redelivered.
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

package queuesession

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Operands are the queues that the user has named, resolved to the failure queues on which the command works.
// [Session.Resolve] makes them.
type Operands struct {
	// Sources are the named work queues, as the driver spells them. It is empty if the user has named no queue, or just
	// one dead-letter queue.
	Sources []string

	// From is the queue of --from. If the user has typed a single name, and the command works on a dead-letter queue
	// for it, From is that queue, as if they had given --from.
	From string

	// Listings has all failure queues of each name. It is empty with --from, for which nothing is looked up.
	Listings []queues.Listing

	// Others are the parked and dead-letter queues of those listings, apart from the one that was chosen for each name.
	Others []ListedQueue

	Notices    Notices
	Incomplete bool // failed messages of a source are left out, and a notice says so

	typed         []string                       // the names and --from, as the user has spelled them
	topics        map[string]resolve.Name        // the names that are topics with consumer groups
	placeBySource map[string]triage.Place        // the chosen queue of each name, unless that is its parked queue
	chosen        map[string]queues.FailureQueue // those queues and the extra ones, by their own names
	extra         []Target                       // the queues among Others that the command takes, too
	matchTopics   bool                           // see [triage.Place.ByTopic]
}

// ListedQueue is a queue to read. Found has a role only if Holdfast has found the queue, and the user has not named it.
type ListedQueue struct {
	triage.Place
	Found queues.FailureQueue
}

// OnlySource returns the source of a command that takes one name, for which Sources has at most one element. It is
// empty if that name was a dead-letter queue's.
func (o *Operands) OnlySource() string { return strings.Join(o.Sources, "") }

// HasTopic reports whether one of the names was a topic's.
func (o *Operands) HasTopic() bool { return len(o.topics) > 0 }

// NamesQueues reports whether the user has said where to look. Otherwise the command searches all queues.
func (o *Operands) NamesQueues() bool { return len(o.Sources) > 0 || o.From != "" }

// Target is a failure queue on which a command acts, with the sources whose messages it selects there.
type Target struct {
	triage.Place
	Sources []string

	// IsExtra says that this is not the chosen queue of its source. A replay takes it too, but a discard would not.
	IsExtra bool
}

// WithSources returns a copy of t for these sources. There must be at least one.
func (t Target) WithSources(sources []string) Target {
	t.Sources = sources
	if t.Of != "" {
		t.Of = sources[0]
		t.Also = sources[1:]
	}
	return t
}

// AddTarget adds the place that has the messages of source. Sources that share a queue get one entry, so that it is
// scanned once: each scan may count towards a delivery limit, and shifts the positions of the remaining messages.
func AddTarget(targets []Target, place triage.Place, source string) []Target {
	i := slices.IndexFunc(targets, func(t Target) bool {
		// An entry that takes a whole queue cannot be merged with one that picks some sources from it.
		return t.Queue == place.Queue && takesWholeQueue(t.Place) == takesWholeQueue(place)
	})
	if i < 0 {
		return append(targets, Target{Place: place, Sources: []string{source}})
	}
	if !slices.Contains(targets[i].Sources, source) {
		targets[i] = targets[i].WithSources(append(targets[i].Sources, source))
	}
	return targets
}

func takesWholeQueue(place triage.Place) bool { return place.Of == "" }

// placeInQueue selects the messages of source in the failure queue q. A dead-letter queue or a shared queue may also
// have those of other sources, so there the place picks by each message's origin.
func placeInQueue(q queues.FailureQueue, source string, matchTopics bool) triage.Place {
	mayHaveOthers := q.Role == queues.RoleDead || q.Shared
	if q.Name == source || !mayHaveOthers {
		return triage.Place{Queue: q.Name}
	}
	return triage.Place{Queue: q.Name, Of: source, Strict: q.Shared, ByTopic: matchTopics}
}

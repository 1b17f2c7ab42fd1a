// Package advice recommends what to do about a group of failed messages (those that failed for the same reason):
// replay, fix, roll back or wait. It also words the state of a plan, which is a replay or discard that the failure
// store carries out. The console and the command line share it.
//
// Start with [Advisor.ForGroup], and then read rules.go.
package advice

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Advice recommends the next step for a group or an outage. Do is short enough for a row of a table, and Because names
// the facts.
type Advice struct {
	Do      string `json:"do"`
	Because string `json:"because"`

	// Replay is true if the advice is to replay now. Futile is true if the facts say that a replay would fail. Often
	// neither is.
	Replay bool  `json:"replay,omitempty"`
	Futile bool  `json:"futile,omitempty"`
	Plan   int64 `json:"plan,omitempty"` // the id of an unfinished replay or discard that already has the messages
}

// Queue describes a source queue and its consumers, as the broker reports them.
type Queue struct {
	Broker, Name string

	// Consumers counts the consumers, and Ready the messages that wait for them. Each is -1 if it is not known.
	Consumers, Ready int64

	// Braked is true if the consumer is known to have paused itself because most messages fail (its "brake").
	Braked bool

	// PausedBy is the operator whose pause stops its consumers, or is empty.
	PausedBy string

	// Releases are the versions of the service that the consumers ran at ReleasesAt. It is empty unless every consumer
	// reports one.
	Releases   []string
	ReleasesAt time.Time

	// Held messages wait in the broker for some minutes, and are then tried again. HoldEndsAt is when the next one
	// returns, or zero if that is not known.
	HoldEndsAt time.Time
	Held       int64
}

// Advisor holds the facts on which advice is based.
type Advisor struct {
	Now   time.Time
	Plans []failures.Plan // the plans, such as replays and discards, that have not ended

	// Queues is optional. Without it, no advice mentions a release or a stopped consumer.
	Queues []Queue

	// retrying has the groups of those replayed messages that have failed again, and that their consumer is still
	// retrying.
	retrying []failures.Group

	// failedInOtherRelease reports whether a group's messages are replayed copies of messages that had first failed in
	// another release. It may be nil.
	failedInOtherRelease func(*failures.Group) bool

	// hasEarlierRelease reports whether a queue's service is known to have had a release before this one. It may be
	// nil.
	hasEarlierRelease func(in failures.Source, release string) bool

	// detail returns a queue's state and its counts for each minute, as far as the store has them. It may be nil.
	detail func(failures.Source) *queuestate.Detail
}

// Lookup returns the advice for the messages of one group that match f, using only the store. group replaces any group
// that f names. The advice is zero if no message matches, or if one that matches was already replayed or discarded.
func Lookup(ctx context.Context, store *failures.Store, status *failures.Status, f failures.Filter, group string) (Advice, error) {
	f = f.Without("group").And("group", group)
	list, err := store.Groups.List(ctx, f, 1)
	if err != nil || len(list.Groups) == 0 {
		return Advice{}, err
	}
	advisor, err := Load(ctx, store, status)
	if err != nil {
		return Advice{}, err
	}
	return advisor.WithFilter(f).ForGroup(&list.Groups[0]), nil
}

// Load reads the facts that the store has. The advisor may query the store later, so it must not outlive ctx.
func Load(ctx context.Context, store *failures.Store, status *failures.Status) (_ Advisor, err error) {
	// The store's counters (Books) show whether any replayed message is retrying. A view of only some queues has no
	// counters, so it must ask.
	var retrying failures.GroupList
	if status.Books.States[failures.Retrying] > 0 || !store.Whole() {
		const maxGroups = 200
		retrying, err = store.Groups.List(ctx, failures.Filter("").And("state", string(failures.Retrying)), maxGroups)
	}
	hasEarlierRelease := func(in failures.Source, release string) bool {
		found, err := store.Groups.HasEarlierRelease(ctx, in, release)
		return err == nil && found
	}
	detail := func(in failures.Source) *queuestate.Detail {
		// After an error, the history is empty, and the advice goes by the other facts.
		d, _ := store.SourceQueues().Detail(ctx, incident.Survey{}, incident.Source(in), queuestate.HistoryLength)
		return &d
	}
	return Advisor{
		Now: status.At, Plans: status.Plans, retrying: retrying.Groups,
		failedInOtherRelease: newOtherReleaseCheck(ctx, store, status), hasEarlierRelease: hasEarlierRelease, detail: detail,
	}, err
}

// ForGroup returns the advice for a group. It is zero unless all messages that g counts still wait for a person's
// decision.
func (a *Advisor) ForGroup(g *failures.Group) Advice {
	if g.States[failures.Waiting] != g.Count {
		return Advice{}
	}
	return a.advise(g)
}

// WithFilter returns an advisor for the messages that match f. It keeps only the plans that can be matched to those
// messages. A plan records the groups and queues of its messages, and nothing finer. So if f also selects by something
// else, such as a header, a plan is kept only if it was made with the same filter.
func (a *Advisor) WithFilter(f failures.Filter) *Advisor {
	otherConditions := f
	for _, field := range []string{"group", "queue", "broker", "state", "upto"} {
		otherConditions = otherConditions.Without(field)
	}
	if otherConditions == "" {
		return a
	}
	narrowed := *a
	// upto only keeps out the messages that have arrived since a search, so it does not make a filter different.
	narrowed.Plans = slices.DeleteFunc(slices.Clone(a.Plans), func(p failures.Plan) bool { return p.Filter.Without("upto") != f.Without("upto") })
	return &narrowed
}

// newOtherReleaseCheck returns the function for Advisor.failedInOtherRelease, which judges a group by its newest
// message. It loads no message if the store has too few failed replays to explain the whole group. If the store does
// not answer, it reports false.
func newOtherReleaseCheck(ctx context.Context, store *failures.Store, status *failures.Status) func(*failures.Group) bool {
	failedAgain := sync.OnceValue(func() int64 {
		if store.Whole() {
			return status.Books.States[failures.FailedAgain]
		}
		count, _ := store.Messages.Count(ctx, failures.Filter("").And("state", string(failures.FailedAgain)))
		return count.N
	})
	return func(g *failures.Group) bool {
		if g.Count > failedAgain() {
			return false
		}
		newest, err := store.Messages.List(ctx, failures.Filter("").And("group", g.ID), failures.Paging{Size: 1})
		if err != nil || len(newest.Items) == 0 || newest.Items[0].Size > failures.MaxEdit {
			return false // a large message is not loaded, because a page asks for advice at each refresh
		}
		m, err := store.Messages.Get(ctx, newest.Items[0].Number)
		if err != nil || m.Earlier == 0 { // Earlier is the message of which m is a replayed copy
			return false
		}
		earlier, err := store.Messages.Get(ctx, m.Earlier)
		return err == nil && earlier.Release != m.Release
	}
}

// FormatDuration writes a duration in one unit, as in "12 min". A negative one counts as zero.
func FormatDuration(d time.Duration) string { return timetext.Format(d) }

// KnownRelease returns a release, or nothing if its service has not named one.
func KnownRelease(release string) string {
	if release == failures.UnknownRelease {
		return ""
	}
	return release
}

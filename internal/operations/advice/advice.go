// Package advice recommends what to do about a group of failed messages: replay, fix, roll back or wait.
// The console and the command line share it.
package advice

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Advice recommends the next step for a group or an outage. Do is short enough for a row of a table, and Because names the facts.
type Advice struct {
	Do      string `json:"do"`
	Because string `json:"because"`

	// Replay is true if we would replay now. Futile is true if the facts say that a replay would fail. Often neither is.
	Replay bool  `json:"replay,omitempty"`
	Futile bool  `json:"futile,omitempty"`
	Plan   int64 `json:"plan,omitempty"` // the open plan that has the messages
}

// Queue describes a source queue and its consumers, as the broker reports them.
type Queue struct {
	Broker, Name string

	// Consumers and Ready are -1 if they are not known.
	Consumers, Ready int64

	// Braked is true if its brake is known to have stopped the consumer.
	Braked bool

	// Releases are those that the consumers ran at ReleasesAt. It is empty unless every consumer names one.
	Releases   []string
	ReleasesAt time.Time

	// HoldEndsAt is when the next held message returns, or zero if that is not known.
	HoldEndsAt time.Time
	Held       int64
}

// Advisor holds the facts on which advice is based.
type Advisor struct {
	Now   time.Time
	Plans []failures.Plan // the open ones

	// Queues is optional. Without it, no advice mentions a release or a stopped consumer.
	Queues []Queue

	// retrying has the groups of the replayed messages that have failed again, and are not parked yet.
	retrying []failures.Group

	// inherited reports whether a group's messages had failed in another release before they were replayed. It may be nil.
	inherited func(*failures.Group) bool

	// hasEarlier reports whether a queue's service is known to have had a release before this one. It may be nil.
	hasEarlier func(in failures.Source, release string) bool

	// detail returns a queue with its history, as far as the store has it. It may be nil.
	detail func(failures.Source) *queuestate.Detail
}

// Lookup returns the advice for the messages of one group that match f, using only the store. The group replaces any
// that f names. The advice is zero if no message matches, or if one that matches no longer waits.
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
	var retrying failures.GroupList
	if status.Books.States[failures.Retrying] > 0 || !store.Whole() { // a scoped store has no counters
		retrying, err = store.Groups.List(ctx, failures.Filter("").And("state", string(failures.Retrying)), 200)
	}
	hasEarlier := func(in failures.Source, release string) bool {
		found, err := store.Groups.HasEarlierRelease(ctx, in, release)
		return err == nil && found
	}
	detail := func(in failures.Source) *queuestate.Detail {
		d, _ := store.SourceQueues().Detail(ctx, incident.Survey{}, incident.Source(in), queuestate.HistoryLength) // the advice then goes by the other facts
		return &d
	}
	return Advisor{
		Now: status.At, Plans: status.Plans, retrying: retrying.Groups,
		inherited: inheritedCheck(ctx, store, status), hasEarlier: hasEarlier, detail: detail,
	}, err
}

// ForGroup returns the advice for a group. It is zero unless all messages that g counts are waiting.
func (a *Advisor) ForGroup(g *failures.Group) Advice {
	if g.States[failures.Waiting] != g.Count {
		return Advice{}
	}
	return a.advise(g)
}

// WithFilter returns an advisor without the plans that may not have the messages of f. A plan only knows its groups and
// its queues, so for any finer filter it must have been made with that very filter.
func (a *Advisor) WithFilter(f failures.Filter) *Advisor {
	finer := f
	for _, field := range []string{"group", "queue", "broker", "state", "upto"} {
		finer = finer.Without(field)
	}
	if finer == "" {
		return a
	}
	own := *a
	own.Plans = slices.DeleteFunc(slices.Clone(a.Plans), func(p failures.Plan) bool { return p.Filter.Without("upto") != f.Without("upto") })
	return &own
}

// inheritedCheck judges a group by its newest message, and only if enough replays have failed to explain all of its messages.
// If the store does not answer, the advice goes by the other facts.
func inheritedCheck(ctx context.Context, store *failures.Store, status *failures.Status) func(*failures.Group) bool {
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
		if err != nil || len(newest.Items) == 0 || newest.Items[0].Size > failures.MaxEdit { // pages are fetched again and again
			return false
		}
		m, err := store.Messages.Get(ctx, newest.Items[0].Number)
		if err != nil || m.Earlier == 0 {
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

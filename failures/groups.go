package failures

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Groups lists and changes the groups of a store. A [Group] is the messages that failed for the same reason.
type Groups struct{ db database }

// GroupList is the largest groups among those that match.
type GroupList struct {
	Groups []Group

	// Total is the number of all groups that match, and Messages that of their messages.
	Total    int
	Messages Count

	// Unchecked counts the messages that the filter could not judge.
	Unchecked triage.Unchecked
}

// List returns up to limit groups of the messages that match, largest first and muted ones last.
// It counts as [Messages.Count] does.
func (gs Groups) List(ctx context.Context, f Filter, limit int) (GroupList, error) {
	return gs.list(ctx, f, limit, func(groups []Group, _ time.Time) []Group { return groups })
}

// NewFirst is [Groups.List], but begins with the groups whose messages have all failed within 24 hours.
// Then come the older ones that have happened again in that time.
func (gs Groups) NewFirst(ctx context.Context, f Filter, limit int) (GroupList, error) {
	return gs.list(ctx, f, limit, func(groups []Group, now time.Time) []Group {
		beganEarlier := func(s Span) bool { return now.Sub(s.FirstAt) >= day }
		older, fresh := partitionGroups(groups, func(g *Group) bool { return g.anySpan(beganEarlier) })
		recurring, inactive := partitionGroups(older, func(g *Group) bool { return g.failedLately(now) })
		return slices.Concat(fresh, recurring, inactive)
	})
}

func (g *Group) anySpan(test func(Span) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(g.Spans)), test)
}

// maxMutedSkipped is how many muted groups a list passes over to find others.
const maxMutedSkipped = 1000

// list counts the matching groups, puts them in order, and describes the first ones. With a limit of 0 it returns only
// the totals.
func (gs Groups) list(ctx context.Context, f Filter, limit int, order func([]Group, time.Time) []Group) (list GroupList, err error) {
	ctx, uncheckedMessages := unchecked.Collect(ctx)
	err = gs.db.read(ctx, "listing groups", func(t *tx) error {
		if f == "" && limit <= 0 { // one query is enough
			list = countWaitingGroups(t)
			return nil
		}
		list, err = countGroups(t, f)
		if err != nil {
			return err
		}
		list.Unchecked = triage.Unchecked(uncheckedMessages.Count())
		list.Groups = firstWithMutedLast(t, order(list.Groups, t.Now), limit)
		maskTitles(t, list.Groups)
		addExamples(t, list.Groups)
		addErrorlessHints(t, list.Groups)
		return nil
	})
	return list, err
}

// firstWithMutedLast returns up to limit groups, with the muted ones last. It fills them in with [describeGroups]. Only
// that shows which groups are muted, so it describes them in batches until it has enough unmuted ones.
func firstWithMutedLast(t *tx, rest []Group, limit int) []Group {
	var unmuted, muted []Group
	for len(rest) > 0 && len(unmuted) < limit && len(muted) < maxMutedSkipped {
		n := min(len(rest), max(limit-len(unmuted), len(muted))) // the batches grow while muted groups keep coming
		describeGroups(t, rest[:n])
		moreMuted, moreUnmuted := partitionGroups(rest[:n], func(g *Group) bool { return g.Muted })
		unmuted = append(unmuted, moreUnmuted...)
		muted = append(muted, moreMuted...)
		rest = rest[n:]
	}
	all := slices.Concat(unmuted, muted)
	return all[:min(max(limit, 0), len(all))]
}

// partitionGroups divides groups by a test, and keeps their order.
func partitionGroups(groups []Group, test func(*Group) bool) (yes, no []Group) {
	for i := range groups {
		if test(&groups[i]) {
			yes = append(yes, groups[i])
		} else {
			no = append(no, groups[i])
		}
	}
	return yes, no
}

// Get returns a group, or the one that it was joined to. It counts the messages in all states.
func (gs Groups) Get(ctx context.Context, id string) (found Group, err error) {
	err = gs.db.read(ctx, "reading a group", func(t *tx) error {
		g, err := findGroup(t, id)
		if err != nil {
			return err
		}
		list, err := countGroups(t, Filter("state:all").And("group", g.Root))
		one := []Group{{ID: g.Root}}
		if len(list.Groups) > 0 { // the list is empty if the group has no message left
			one = list.Groups[:1]
		}
		describeGroups(t, one)
		maskTitles(t, one)
		addExamples(t, one)
		one[0].addSettingHint(t)
		found = one[0]
		return err
	})
	return found, err
}

// HasEarlierRelease reports whether the queue's first failure with a known release was in another release of its
// service than this one. The store does not know the releases in which nothing has failed.
func (gs Groups) HasEarlierRelease(ctx context.Context, in Source, release string) (found bool, err error) {
	err = gs.db.read(ctx, "finding an earlier release", func(t *tx) error {
		first := queryColumn[string](t, `SELECT b.first_release FROM {bins} b JOIN {places} p ON p.id = b.place
			WHERE b.queue = $1 AND p.broker = $2 AND b.first_release NOT IN ('', $3) ORDER BY b.first_at LIMIT 1`, in.Queue, in.Broker, UnknownRelease)
		found = t.scope.has(in) && len(first) > 0 && first[0] != release
		return nil
	})
	return found, err
}

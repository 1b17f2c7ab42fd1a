package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Search adds the queues that no route or name connects with a source, but whose messages come from that of l. Spring's
// error.queue is one. It browses them where that has no side effects.
func (c *Catalog) Search(ctx context.Context, l *Listing) {
	if l.Source == "" || l.final || c.CostlyList {
		return
	}
	listed, _ := c.list(ctx) // Of has reported the error
	c.addItself(ctx, l)
	c.addGapsOfGroups(ctx, l, listed)
	c.addGapsOfUnrouted(ctx, l, listed)
	for _, q := range listed {
		_, isNamedAfterQueue := c.byName[queuename.Source(q.Name)]
		hasOwner := len(q.Sources) > 0 || isNamedAfterQueue
		if q.Role != RoleDead || hasOwner || l.has(q.Name) {
			continue
		}
		s, err := c.sample(ctx, q, searchSize)
		if c.stored(q.Name) || s.hasMessagesOf(l.Source) {
			q.Shared = true
			l.add(q)
		} else if !errors.Is(err, broker.ErrMissing) {
			l.addGap(q.Name, cmp.Or(err, s.doubt(q, l.Source)))
		}
	}
}

// doubt says why q may have messages of source, although the sample has none.
func (s sample) doubt(q FailureQueue, source string) error {
	switch {
	case q.Doubtful() && s.read > 0 && s.recorded == 0:
		return nil
	case !s.whole:
		return fmt.Errorf("it may have messages of %s, and was not read to its end", source)
	case s.hasUnknownSources():
		return errors.New("some of its messages do not say from which queue they came")
	}
	return nil
}

// addItself is for a consumer of dead letters, such as DLQ/ops, which also passes for a source.
func (c *Catalog) addItself(ctx context.Context, l *Listing) {
	if !queuename.ForFailures(l.Source) {
		return
	}
	if q, is := c.deadLetterQueue(ctx, l.Source); is && c.holdsFailures(ctx, q) {
		l.add(q)
	}
}

// addGapsOfGroups is for the name of a topic. What Holdfast keeps for its groups stays out of l, or a discard of the
// topic's dead letters could take it.
func (c *Catalog) addGapsOfGroups(ctx context.Context, l *Listing, listed []FailureQueue) {
	if c.Topology != nil || strings.Contains(l.Source, "/") {
		return
	}
	for _, q := range listed {
		if q.Evidence != EvidenceOurs || l.has(q.Name) {
			continue
		}
		sources, err := c.sourcesOfOwn(ctx, q)
		l.addGap(q.Name, err)
		if groups := resolve.GroupsAmong(sources, l.Source); len(groups) > 0 && c.HasMessages(ctx, q.Name) {
			l.addGap(q.Name, fmt.Errorf("it has messages of %s: name that queue", groups[0]))
		}
	}
}

// addGapsOfUnrouted is for the retries that could not return. They stay out of l, or a discard of dead letters could take them.
func (c *Catalog) addGapsOfUnrouted(ctx context.Context, l *Listing, listed []FailureQueue) {
	for _, q := range listed {
		if q.Role != RoleStrays || l.has(q.Name) {
			continue
		}
		unrouted, err := c.ReadUnrouted(ctx, q)
		finding := unrouted.Describe(l.Source)
		mayHaveRetries := err == nil && finding != ""
		isForbiddenButEmpty := errors.Is(err, broker.ErrPermission) && q.Messages == 0
		switch {
		case unrouted.Has(l.Source), mayHaveRetries:
			l.addGap(q.Name, errors.New("it "+finding))
		case !errors.Is(err, broker.ErrMissing) && !isForbiddenButEmpty:
			l.addGap(q.Name, err)
		}
	}
}

// blindSpotFinder is a driver whose broker can have failed messages that no queue shows.
type blindSpotFinder interface {
	BlindSpots(ctx context.Context, queue string) (map[string][]string, error)
}

// AddBlindSpots adds gaps for the failures that no queue shows. They matter to an all-clear, but not to a move or to serve.
func (c *Catalog) AddBlindSpots(ctx context.Context, l *Listing) {
	finder, can := c.Driver.(blindSpotFinder)
	isOfOneDeadLetterQueue := l.Source == "" && !l.Whole
	if !can || l.final || isOfOneDeadLetterQueue {
		return
	}
	queuesByReason, err := finder.BlindSpots(ctx, l.Source)
	l.addGap("", err)
	for _, why := range slices.Sorted(maps.Keys(queuesByReason)) {
		affected := queuesByReason[why]
		gap := Gap{Queue: affected[0], Why: why}
		if others := len(affected) - 1; others > 0 {
			gap.Why = fmt.Sprintf("here and in %s, %s", textfmt.Count(others, "other queue"), why)
		}
		l.Gaps = append(l.Gaps, gap)
	}
}

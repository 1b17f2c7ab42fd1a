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

// Of returns the failure queues of a work queue, its parked queue first. For the name of a failure queue, it returns
// that queue.
func (c *Catalog) Of(ctx context.Context, name string) Listing {
	l := Listing{Source: name}
	parked, shared := c.Driver.ParkedPlace(name)
	own := c.ours(parked, RoleParked, name)
	own.Shared = shared
	_, err := broker.DescribeQueue(ctx, c.Driver, parked)
	switch {
	case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrCredentials):
		l.add(own) // whoever reads it reports the error
		l.final = true
		return l
	case err == nil, shared, c.stored(parked):
		l.add(own)
	default:
		if itself, is := c.asFailureQueue(ctx, name); is {
			return itself
		}
		if !isAbsent(err) {
			l.add(own)
		}
	}
	c.addListed(ctx, &l)
	c.addGuessed(ctx, &l)
	c.addHold(ctx, &l, name)
	if len(l.Queues) == 0 {
		return c.byContent(ctx, l)
	}
	return l
}

func isAbsent(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrConfig)
}

// ParkedSource returns the queue whose parked queue has this name, or "".
func ParkedSource(names broker.Places, queue string) string {
	if at := strings.LastIndexAny(queue, "._-"); at > 0 {
		if parked, _ := names.ParkedPlace(queue[:at]); parked == queue {
			return queue[:at]
		}
	}
	return ""
}

func (c *Catalog) asFailureQueue(ctx context.Context, name string) (Listing, bool) {
	if source := ParkedSource(c.Driver, name); source != "" {
		return Listing{Source: source, Queues: []FailureQueue{c.ours(name, RoleParked, source)}, final: true}, true
	}
	if c.CostlyList && !queuename.ForFailures(name) && !c.stored(name) {
		return Listing{}, false // byContent asks, unless it has failure queues of its own
	}
	q, is := c.deadLetterQueue(ctx, name)
	if is && q.Doubtful() { // without a list, nothing shows whether a service is behind it
		_, listed := c.Listed(ctx, name)
		source := queuename.Source(name)
		is = listed || source != "" && c.exists(ctx, source)
	}
	return Listing{Queues: []FailureQueue{q}}, is
}

// deadLetterQueue describes a queue if it exists and keeps failed messages.
func (c *Catalog) deadLetterQueue(ctx context.Context, name string) (FailureQueue, bool) {
	if c.stored(name) {
		return FailureQueue{Broker: c.Broker, Name: name, Role: RoleDead, Evidence: EvidenceStated}, true
	}
	depth, err := broker.DescribeQueue(ctx, c.Driver, name)
	if err != nil {
		return FailureQueue{}, false
	}
	q := c.Describe(ctx, name)
	return q, q.Role != "" && !q.Role.Returns() && (depth.Consumers == 0 || !q.Doubtful())
}

// byContent is the last resort for a queue without failure queues: it may be one itself, under any name.
func (c *Catalog) byContent(ctx context.Context, l Listing) Listing {
	q, is := c.deadLetterQueue(ctx, l.Source)
	if q.Name != "" && q.Doubtful() && q.Live == "" && !q.Counted { // the broker's list would have shown a route
		q.Role = ""
		q = c.judgeByRecords(ctx, q)
		is = q.Role != ""
	}
	if is {
		return Listing{Queues: []FailureQueue{q}}
	}
	return l
}

func (c *Catalog) addListed(ctx context.Context, l *Listing) {
	found, err := c.askDriver(ctx, l.Source)
	fromDriver := !errors.Is(err, ErrNoList)
	if !fromDriver {
		found, err = c.list(ctx)
	}
	if errors.Is(err, ErrNoList) {
		err = c.addSurveyed(ctx, l)
		l.addGap("", err)
		return
	}
	if !fromDriver || !isAbsent(err) {
		l.addGap("", err)
	}
	for _, q := range found {
		if fromDriver || q.belongsTo(l.Source) {
			l.add(q)
		}
	}
	if fromDriver && err == nil {
		c.dropUnusedParked(ctx, l, found)
	}
}

func (q FailureQueue) belongsTo(source string) bool {
	return q.Role != "" && slices.Contains(q.Sources, source) || q.Role == RoleDead && queuename.NamedAfter(q.Name, source)
}

// dropUnusedParked is for JetStream, which counts an empty parked queue even where Holdfast has never run.
func (c *Catalog) dropUnusedParked(ctx context.Context, l *Listing, found []FailureQueue) {
	if len(l.Kept()) < 2 || l.Queues[0].Role != RoleParked {
		return
	}
	parked := l.Queues[0].Name
	if !(&Listing{Queues: found}).has(parked) && !c.HasMessages(ctx, parked) {
		l.Queues = l.Queues[1:]
	}
}

func (c *Catalog) addSurveyed(ctx context.Context, l *Listing) error {
	survey, err := c.survey(ctx, l.Source)
	dead := survey.Dead
	if dead == "" {
		return err
	}
	if _, err := broker.DescribeQueue(ctx, c.Driver, dead); !isAbsent(err) {
		q := c.routed(dead, l.Source)
		q.Shared = c.isGroup(l.Source) // with the group's other topics
		l.add(q)
	}
	return nil
}

// addGuessed tries the usual names where no list has all queues.
func (c *Catalog) addGuessed(ctx context.Context, l *Listing) {
	if c.Topology == nil && len(l.Kept()) > 0 {
		return
	}
	if _, lists := c.Driver.(broker.FailureQueueFinder); lists && !c.CostlyList && strings.Contains(l.Source, "/") {
		return // a guess would name another group of the same topic
	}
	if c.Topology != nil {
		if _, found := c.Listed(ctx, l.Source); found {
			return
		}
	}
	for _, name := range queuename.Guesses(l.Source) {
		if q, is := c.deadLetterQueue(ctx, name); is {
			l.add(q)
		}
	}
}

func (c *Catalog) addHold(ctx context.Context, l *Listing, source string) {
	hold := c.Driver.HoldPlace(source)
	if l.has(hold) {
		return
	}
	depth, err := broker.DescribeQueue(ctx, c.Driver, hold)
	switch {
	case isAbsent(err), errors.Is(err, broker.ErrUnsupported):
	case err != nil:
		l.addGap(hold, err)
	case !depth.Empty(), c.Topology != nil && depth.Consumers > 0: // a sweep may have all its messages
		l.add(c.ours(hold, RoleHold, source))
	}
}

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
		_, hasOwner := c.byName[queuename.Source(q.Name)]
		if q.Role != RoleDead || len(q.Sources) > 0 || hasOwner || l.has(q.Name) {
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

func (s sample) hasMessagesOf(source string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.sources)), func(from string) bool { return queuename.Overlap(from, source) })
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
		u, err := c.ReadUnrouted(ctx, q)
		isHarmless := errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrPermission) && q.Messages == 0
		switch text := u.Describe(l.Source); {
		case u.Has(l.Source), err == nil && text != "":
			l.addGap(q.Name, errors.New("it "+text))
		case !isHarmless:
			l.addGap(q.Name, err)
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
	if q, is := c.deadLetterQueue(ctx, l.Source); is && (!q.Doubtful() || c.HasOnlyFailures(ctx, q)) {
		l.add(q)
	}
}

// blindSpotFinder is a driver whose broker can have failed messages that no queue shows.
type blindSpotFinder interface {
	BlindSpots(ctx context.Context, queue string) (map[string][]string, error)
}

// AddBlindSpots adds gaps for the failures that no queue shows. They matter to an all-clear, but not to a move or to serve.
func (c *Catalog) AddBlindSpots(ctx context.Context, l *Listing) {
	finder, can := c.Driver.(blindSpotFinder)
	if !can || l.final || l.Source == "" && !l.Whole {
		return
	}
	found, err := finder.BlindSpots(ctx, l.Source)
	l.addGap("", err)
	for _, why := range slices.Sorted(maps.Keys(found)) {
		gap := Gap{Queue: found[why][0], Why: why}
		if others := len(found[why]) - 1; others > 0 {
			gap.Why = fmt.Sprintf("here and in %s, %s", textfmt.Count(others, "other queue"), why)
		}
		l.Gaps = append(l.Gaps, gap)
	}
}

package queues

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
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

func (c *Catalog) asFailureQueue(ctx context.Context, name string) (l Listing, is bool) {
	if source := ParkedSource(c.Driver, name); source != "" {
		return Listing{Source: source, Queues: []FailureQueue{c.ours(name, RoleParked, source)}, final: true}, true
	}
	if c.CostlyList && !queuename.ForFailures(name) && !c.stored(name) {
		return Listing{}, false // byContent asks, unless it has failure queues of its own
	}
	q, is := c.deadLetterQueue(ctx, name)
	if is && q.Doubtful() {
		// Without the broker's list, nothing shows whether a service is behind a name such as payment.failed. So the
		// queue counts only if it is named after a queue that exists.
		if _, listed := c.Listed(ctx, name); !listed {
			source := queuename.Source(name)
			is = source != "" && c.exists(ctx, source)
		}
	}
	return Listing{Queues: []FailureQueue{q}}, is
}

// deadLetterQueue describes a queue if it exists and keeps failed messages.
func (c *Catalog) deadLetterQueue(ctx context.Context, name string) (q FailureQueue, is bool) {
	if c.stored(name) {
		return FailureQueue{Broker: c.Broker, Name: name, Role: RoleDead, Evidence: EvidenceStated}, true
	}
	depth, err := broker.DescribeQueue(ctx, c.Driver, name)
	if err != nil {
		return FailureQueue{}, false
	}
	q = c.Describe(ctx, name)
	keepsFailures := q.Role != "" && !q.Role.Returns()
	seemsToBeWorkQueue := depth.Consumers != 0 && q.Doubtful()
	return q, keepsFailures && !seemsToBeWorkQueue
}

// byContent is the last resort for a queue without failure queues: it may be one itself, under any name.
func (c *Catalog) byContent(ctx context.Context, l Listing) Listing {
	q, is := c.deadLetterQueue(ctx, l.Source)
	exists := q.Name != ""
	isUndecided := q.Doubtful() && q.Live == ""
	inTopology := q.Counted // that list would have shown a dead-letter route to the queue
	if exists && isUndecided && !inTopology {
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
	if errors.Is(err, ErrNoList) {
		c.addFromTopology(ctx, l)
		return
	}
	if !isAbsent(err) {
		l.addGap("", err)
	}
	for _, q := range found {
		l.add(q)
	}
	if err == nil {
		c.dropUnusedParked(ctx, l, found)
	}
}

// addFromTopology picks the failure queues of l.Source from [Catalog].Topology. Without that list, it falls back on
// the source's own settings.
func (c *Catalog) addFromTopology(ctx context.Context, l *Listing) {
	listed, err := c.list(ctx)
	if errors.Is(err, ErrNoList) {
		err = c.addSurveyed(ctx, l)
		l.addGap("", err)
		return
	}
	l.addGap("", err)
	for _, q := range listed {
		if q.belongsTo(l.Source) {
			l.add(q)
		}
	}
}

func (q FailureQueue) belongsTo(source string) bool {
	getsItsFailures := q.Role != "" && slices.Contains(q.Sources, source)
	isNamedAfterIt := q.Role == RoleDead && queuename.NamedAfter(q.Name, source)
	return getsItsFailures || isNamedAfterIt
}

// dropUnusedParked is for JetStream, which counts an empty parked queue even where Holdfast has never run.
func (c *Catalog) dropUnusedParked(ctx context.Context, l *Listing, found []FailureQueue) {
	if len(l.Kept()) < 2 || l.Queues[0].Role != RoleParked {
		return
	}
	parked := l.Queues[0].Name
	driverListsIt := slices.ContainsFunc(found, func(q FailureQueue) bool { return q.Name == parked })
	if !driverListsIt && !c.HasMessages(ctx, parked) {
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
	_, driverLists := c.Driver.(broker.FailureQueueFinder)
	isTopicAndGroup := !c.CostlyList && strings.Contains(l.Source, "/")
	if driverLists && isTopicAndGroup {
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
	if isAbsent(err) || errors.Is(err, broker.ErrUnsupported) {
		return
	}
	if err != nil {
		l.addGap(hold, err)
		return
	}
	// On RabbitMQ, Holdfast's consumer takes held messages out for a moment to find those that are due. The depth
	// leaves them out meanwhile.
	consumerMayHaveThem := c.Topology != nil && depth.Consumers > 0
	if !depth.Empty() || consumerMayHaveThem {
		l.add(c.ours(hold, RoleHold, source))
	}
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

func isAbsent(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrConfig)
}

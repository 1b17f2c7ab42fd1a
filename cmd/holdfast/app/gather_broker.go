package app

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file has the probes that ask a broker through its driver: the survey of its queues, and the check of a service's
// login.

// brokerProbe asks a broker that is not RabbitMQ for a survey: its driver's status report about the broker and some
// queues.
func (c GatherConfig) brokerProbe() sourceProbe {
	return sourceProbe{source: doctor.SourceBroker, name: "the broker", run: c.Surveys.reusingResult(c.Broker.URL, c.pingBroker, c.surveyBroker)}
}

func (c GatherConfig) surveyBroker(ctx context.Context) (fill func(*doctor.Facts), err error) {
	if err := c.Broker.checkExists(); err != nil { // opening an embedded broker would create its folder
		return nil, err
	}
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return nil, err
	}
	defer func() { _ = b.Close() }()
	surveyor, ok := b.(broker.Surveyor)
	if !ok {
		return nil, fmt.Errorf("%w: this driver cannot examine its broker", broker.ErrUnsupported)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	names, whyIncomplete := c.surveyedQueues(ctx, b)
	survey, err := surveyor.Survey(ctx, names)
	if err != nil {
		return nil, classifyTimeout(ctx, err)
	}
	drained := drainedParkedQueues(ctx, b, &survey)
	c.countDeadLetters(ctx, b, &survey)
	return func(f *doctor.Facts) {
		f.Broker = &doctor.BrokerFacts{Product: survey.Product, Survey: survey, Drained: drained}
		if whyIncomplete != "" {
			f.Blind = append(f.Blind, "the queues of "+survey.Product+": "+whyIncomplete)
		}
	}, nil
}

// surveyedQueues returns the queues to examine: those that Service names, or else those that the driver or the
// configuration knows. whyIncomplete tells people why some may be missing, or is empty.
func (c GatherConfig) surveyedQueues(ctx context.Context, b Broker) (names []string, whyIncomplete string) {
	const advice = "name them with --queue"
	if len(c.Service.Queues) > 0 {
		names, err := resolve.WithGroups(ctx, b, c.Service.Queues)
		if err != nil {
			return names, err.Error()
		}
		return names, ""
	}
	// Some drivers list just the queues that have consumers (sources), some list all queues, and the rest list none.
	lister, listsSources := b.(optional.SourceLister)
	if !listsSources && len(c.KnownQueues) > 0 {
		return c.KnownQueues, "only those that the configuration names were examined"
	}
	if queueLister, listsAll := b.(optional.QueueLister); listsAll && !listsSources && c.Discover {
		return workQueues(ctx, b, queueLister)
	}
	if !listsSources || !c.Discover {
		return nil, advice
	}
	names, err := lister.Sources(ctx)
	names = slices.DeleteFunc(names, isNamedForDeadLetters) // a consumer of dead letters is not a service
	switch {
	case err != nil:
		return names, err.Error() + "; " + advice
	case len(names) == 0:
		return nil, "this user sees no consumer; " + advice
	}
	return names, ""
}

// workQueues lists all queues of a broker such as SQS, and leaves out the parked and dead-letter queues among them.
func workQueues(ctx context.Context, b Broker, lister optional.QueueLister) (names []string, whyIncomplete string) {
	names, err := lister.QueueNames(ctx)
	if err != nil {
		return nil, err.Error() + "; name them with --queue"
	}
	var failureQueues []broker.FailureQueue
	if finder, can := b.(broker.FailureQueueFinder); can {
		if failureQueues, err = finder.FailureQueues(ctx, ""); err != nil {
			whyIncomplete = "which of them keep dead letters: " + err.Error()
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(failureQueues, func(q broker.FailureQueue) bool { return q.Queue == name })
	}), whyIncomplete
}

// countDeadLetters adds the depths of dead-letter queues to a survey: those of the queues that Service names, or else
// all. It does that only with c.Discover, and only on JetStream and Kafka, whose drivers list their sources.
func (c GatherConfig) countDeadLetters(ctx context.Context, b Broker, survey *broker.Survey) {
	if _, can := b.(optional.SourceLister); !can || !c.Discover {
		return
	}
	catalog := NewCatalog(b, c.Broker.URL, nil)
	listing := c.failureQueues(ctx, catalog)
	for _, gap := range listing.Gaps {
		survey.Unknown = append(survey.Unknown, "dead letters: "+gap.String())
	}
	survey.DeadLetters = map[string]int{}
	for _, q := range listing.Queues {
		if !hasDeadLetters(ctx, catalog, q) {
			continue
		}
		switch depth, err := b.Depth(ctx, q.Name); {
		case err != nil:
			survey.Unknown = append(survey.Unknown, "the dead letters in "+q.Name+": "+err.Error())
		case depth.Messages > countAlreadyReported(survey, q): // otherwise the survey has reported them all
			survey.DeadLetters[q.Name] = depth.Messages
		}
	}
}

// hasDeadLetters reports whether q is a dead-letter queue. If only its name suggests that, as with payment.failed, its
// first messages must confirm it.
func hasDeadLetters(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) bool {
	if q.Role != queues.RoleDead {
		return false
	}
	return !q.Doubtful() || catalog.HasOnlyFailures(ctx, q)
}

// failureQueues lists the parked and dead-letter queues of the queues that Service names, or else all. The listing's
// gaps say what may be missing from it, including failures that lie in no queue (blind spots).
func (c GatherConfig) failureQueues(ctx context.Context, catalog *queues.Catalog) (listing queues.Listing) {
	if len(c.Service.Queues) == 0 {
		all, err := catalog.All(ctx)
		if err != nil {
			all.Gaps = append(all.Gaps, queues.Gap{Why: err.Error()})
		}
		catalog.AddBlindSpots(ctx, &all)
		return all
	}
	for _, name := range c.Service.Queues {
		one := catalog.Of(ctx, name)
		catalog.AddBlindSpots(ctx, &one)
		listing.Merge(one)
	}
	return listing
}

// countAlreadyReported counts the messages of q that the survey already reports under their source queue, as stranded:
// JetStream keeps a message that has used up its deliveries in its stream.
func countAlreadyReported(survey *broker.Survey, q queues.FailureQueue) (n int) {
	for _, s := range survey.Sources {
		if q.Evidence == queues.EvidenceRoute && slices.Contains(q.Sources, s.Queue) {
			n += len(s.Stranded)
		}
	}
	return n
}

// drainedParkedQueues returns the parked queues whose messages serve moves into the failure store. Such a queue is
// empty even though messages have failed. Where it cannot find that out, it adds a note to the survey.
func drainedParkedQueues(ctx context.Context, b Broker, survey *broker.Survey) (names []string) {
	drainer, can := b.(broker.Drainer)
	for i := range survey.Sources {
		source := &survey.Sources[i]
		if !can || source.Err != nil {
			continue
		}
		parked, _ := b.ParkedPlace(source.Queue)
		if drained, err := drainer.Drained(ctx, parked); drained {
			names = append(names, parked)
		} else if err != nil && !errors.Is(err, broker.ErrMissing) {
			source.Unknown = append(source.Unknown, "whether a failure store has its parked messages: "+err.Error())
		}
	}
	return names
}

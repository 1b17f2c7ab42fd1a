package app

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// This section turns the operands of `holdfast console` into the failure queues whose messages it shows. People type
// what they know: a work queue, a topic or a dead-letter queue.

// list returns the failure queues for the names on the command line, or all if there are none. It records in
// s.resolvedNames what those names mean.
func (s *mirrorSources) list(ctx context.Context, catalog *queues.Catalog) (all queues.Listing, err error) {
	if len(s.names) == 0 {
		all, err = catalog.All(ctx)
		if errors.Is(err, queues.ErrNoList) {
			err = fmt.Errorf("%w: %w", broker.ErrConfig, err)
		}
		if err != nil {
			return all, fmt.Errorf("%w\nname the queues instead, as in: holdfast console orders invoices.dlq", err)
		}
	}
	var named []string
	for _, typed := range s.names {
		name, err := s.resolve(ctx, catalog, typed)
		if err != nil {
			return all, err
		}
		l, err := s.lookUpQueueOrTopic(ctx, catalog, name)
		if err != nil {
			return all, explainMissing(ctx, catalog, typed, err)
		}
		all.Merge(l)
		named = slices.Concat(named, []string{name.Queue}, name.Groups)
	}
	s.resolvedNames.Store(&named)
	return all, nil
}

// resolve finds what a typed name means. A topic usually means its consumer groups. But if serve's file lists it as a
// dead-letter queue, it means the topic's own records.
func (s *mirrorSources) resolve(ctx context.Context, catalog *queues.Catalog, typed string) (resolve.Name, error) {
	name, err := catalog.Resolve(ctx, typed)
	if containsQueue(s.served.DeadLetters, typed) || containsQueue(s.served.Unchecked, typed) {
		name.Groups = nil
	}
	return name, err
}

// isNamed reports whether the command line means a queue, in any spelling or by its topic.
func (s *mirrorSources) isNamed(queue string) bool {
	named := s.resolvedNames.Load()
	return named != nil && slices.Contains(*named, queue)
}

// explainMissing returns the error for a name that could not be looked up, with a suggestion if it seems mistyped.
func explainMissing(ctx context.Context, catalog *queues.Catalog, typed string, err error) error {
	if mistyped := catalog.Mistyped(ctx, typed, err); mistyped != nil {
		return mistyped
	}
	return fmt.Errorf("%s: %w", typed, err)
}

// lookUpQueueOrTopic returns the failure queues for one name. For a topic, those are the failure queues of its groups,
// and the dead-letter queues that are named after the topic.
func (s *mirrorSources) lookUpQueueOrTopic(ctx context.Context, catalog *queues.Catalog, name resolve.Name) (all queues.Listing, err error) {
	if len(name.Groups) == 0 {
		return s.lookUp(ctx, catalog, name.Queue)
	}
	for _, group := range name.Groups {
		l := catalog.Of(ctx, group)
		catalog.Search(ctx, &l)        // adds shared dead-letter queues, such as error.queue, that have its messages
		catalog.AddBlindSpots(ctx, &l) // notes the failures that lie in no queue
		all.Merge(l)
	}
	all.Merge(catalog.TopicOnlyListing(ctx, name)) // the dead-letter queues under the topic's own name
	if len(all.Kept()) == 0 {                      // Kept are the queues whose messages wait for a person
		all.Gaps = append(all.Gaps, queues.Gap{Queue: name.Queue, Why: noFailureQueue})
	}
	return all, nil
}

const noFailureQueue = "no parked or dead-letter queue of it was found"

// lookUp returns the failure queues of one queue, which may also be a failure queue itself. It fails if the broker
// cannot describe the first of them, as for a mistyped name.
func (s *mirrorSources) lookUp(ctx context.Context, catalog *queues.Catalog, name string) (listing queues.Listing, err error) {
	place := topology.Namespace(s.served.Config.Namespace).Place(name)
	// These are Holdfast's own delay, hold, receipt and lock queues.
	if slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceReceipts, topology.PlaceOrder}, place) {
		return listing, fmt.Errorf("%w: its messages are still on their way: name the queue that the service consumes", broker.ErrConfig)
	}
	if containsQueue(s.served.Unchecked, name) { // serve's file says that all its messages have failed
		q := catalog.Describe(ctx, name)
		q.Evidence = queues.EvidenceStated
		return queues.Listing{Queues: []queues.FailureQueue{q}}, nil
	}
	listing = catalog.OfForReading(ctx, name) // its failure queues; a topic of dead letters yields itself
	catalog.Search(ctx, &listing)
	catalog.AddBlindSpots(ctx, &listing)
	if len(listing.Kept()) == 0 {
		listing.Gaps = append(listing.Gaps, queues.Gap{Queue: name, Why: noFailureQueue})
		q := catalog.Describe(ctx, name)
		if q.Live != "" || catalog.IsGroupOfWork(ctx, name) { // it is a work queue
			return listing, nil
		}
		listing.Queues = append(listing.Queues, q) // it may be a failure queue itself, which its messages will show
	}
	if kept := listing.Kept(); len(kept) > 0 {
		_, err = broker.DescribeQueue(ctx, s.broker, kept[0].Name)
	}
	return listing, err
}

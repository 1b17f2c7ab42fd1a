package queuesession

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	sampleSize       = 200    // messages that are read from each failure queue, to find its most frequent errors
	sharedSampleSize = 10_000 // the same for a dead-letter queue that several consumer groups share
	maxSummaryErrors = 3      // errors that a summary shows of each failure queue
)

// Summarizer makes the [Summary] of a source. It reads messages only where that has no side effect at all.
type Summarizer struct{ *Session }

// Summarize counts the messages of the source of each listing. known has the failure queues that the command has
// already counted and shown, by name. It may be nil.
func (s Summarizer) Summarize(ctx context.Context, listings []queues.Listing, known map[string]QueueCount) (all []Summary) {
	for i, counts := range s.newCounter().Count(ctx, listings, known) {
		summary := Summary{
			Type: "queue_summary", Queue: listings[i].Source,
			Waiting: counts.Waiting, WithConsumers: counts.WithConsumers, BehindKey: counts.BehindKey, Retrying: counts.Retrying,
			Held: counts.Held, Postponed: counts.Postponed, HasNoReader: counts.HasNoReader,
			Parked: counts.Parked, ParkedAtMost: counts.ParkedAtMost, MayHaveFailed: counts.MayHaveFailed, HasUnseen: counts.HasUnseen,
		}
		for _, q := range listings[i].Queues {
			count := counts.Places[q.Name]
			_, isKnown := known[q.Name]
			hasShownErrors := isKnown && q.Role != queues.RoleRetry // A command only counts a delay queue.
			if count.Messages > 0 && !hasShownErrors {
				count = s.addSample(ctx, &summary, q, count)
				counts.Places[q.Name] = count
			}
			if q.Role == queues.RoleHold {
				summary.LastHeldAt = count.Newest
				summary.mayPostponeMore = count.Postponed > 0 && count.Read < count.Messages
			}
		}
		summary.FailedCount = counts.Failed()
		all = append(all, summary)
	}
	return all
}

// CanCountHeld reports whether the broker shows the held messages of a listing's source. RocketMQ, for one, does not.
func (s Summarizer) CanCountHeld(ctx context.Context, listing queues.Listing) bool {
	return s.newCounter().ShowsHold(ctx, listing)
}

func (s Summarizer) newCounter() *contents.Counter {
	var mu sync.Mutex // The counter calls back from several goroutines, and a session is made for one.
	counter := &contents.Counter{Driver: s.Driver, Holds: s.Holds}
	counter.Stored = func(ctx context.Context, queue string, brokerHasAnswered bool) (messages int, isInStore bool) {
		if s.Broker.IsStored(queue) {
			return s.Broker.countStored(queue), true
		}
		mu.Lock()
		defer mu.Unlock()
		return Uncounted, brokerHasAnswered && s.Broker.IsDrained(ctx, queue)
	}
	if isRabbitMQ := s.Catalog.Topology != nil; isRabbitMQ {
		counter.Statistics = func(ctx context.Context, queue string) queues.FailureQueue {
			mu.Lock()
			defer mu.Unlock()
			return s.Queues.statisticsOf(ctx, queue)
		}
	}
	return counter
}

// addSample reads the first messages of q, if that is free. It adds their errors to summary, and returns count
// corrected by what they show.
func (s Summarizer) addSample(ctx context.Context, summary *Summary, q queues.FailureQueue, count QueueCount) QueueCount {
	inspected, err := readcost.Describe(ctx, s.Driver, q.Name)
	if err != nil || inspected.Cost(ctx, q.ReadKind()).Level != readcost.Free {
		return count
	}
	place := placeInQueue(q, summary.Queue, s.Queues.Named.matchTopics)
	// Look is how many messages to read. Ambiguous includes those that have the id of an earlier one.
	options := triage.ListOptions{ScanLimit: sampleSize, Window: triage.WindowOf(inspected.Depth), Ambiguous: true}
	isSharedByGroups := count.AtMost && q.Role == queues.RoleDead && resolve.HasTopics(s.Driver)
	if isSharedByGroups { // Only the messages themselves say how many belong to each group.
		options.ScanLimit = sharedSampleSize
	}
	read := sample{origins: Origins{}, sizes: map[string]int{}, examples: map[string]SummaryError{}}
	outcome, err := triage.List(ctx, s.Driver, place, options, func(m *broker.Stored) error {
		switch {
		case inspected.Work > 0 && m.Capture == nil: // It was published to the source's name, and has not failed.
		case count.IsDoubtful && LacksFailureRecord(m):
			count.Live++ // Only the queue's name suggests failures, so this may be ordinary work.
		default:
			read.add(m, summaryState(q, m), s.Runtime)
		}
		return nil
	})
	summary.addErrors(read)
	if hasReadAll := err == nil && outcome.Total >= inspected.Messages; hasReadAll {
		count.Newest = read.Newest
		count.AtMost = count.AtMost && !isSharedByGroups
	}
	if q.Role != queues.RoleDead {
		return count
	}
	return s.countOwnDeadLetters(ctx, summary, place, count, &read, outcome.Elsewhere+outcome.Unknown)
}

// countOwnDeadLetters corrects the count of a dead-letter queue, which may also have live work, and the failures of
// other sources. ofOthers is how many of those the sample has met.
func (s Summarizer) countOwnDeadLetters(ctx context.Context, summary *Summary, place triage.Place, count QueueCount, read *sample, ofOthers int) QueueCount {
	count.Read += read.Count // count.Read already has the messages that are in a store.
	notFailuresOfSource := count.Live + ofOthers
	count.Messages = max(count.Messages-notFailuresOfSource, count.Read)
	if takesWholeQueue(place) {
		return count
	}
	count, unnamed := s.Queues.NarrowCount(ctx, count, place.Queue, summary.Queue, read.origins)
	summary.Unnamed = append(summary.Unnamed, unnamed...)
	return count
}

// summaryState returns the word for a message's state. One in a hold queue that has not failed, because its handler
// has postponed it, counts as retrying.
func summaryState(q queues.FailureQueue, m *broker.Stored) string {
	switch {
	case q.Role == queues.RoleParked, q.Role == queues.RoleDead:
		return "parked"
	case q.Role == queues.RoleHold && contents.HasFailed(m):
		return "held"
	case q.Role == queues.RoleHold, q.Role == queues.RoleRetry:
		return "retrying"
	}
	return ""
}

// sample is what the first messages of a failure queue have shown. Its maps are by group: messages with the same error,
// apart from details such as ids, form one group.
type sample struct {
	triage.Summary
	origins  Origins
	sizes    map[string]int
	examples map[string]SummaryError
}

func (s *sample) add(m *broker.Stored, state string, r *cmdutil.Runtime) {
	s.Add(m)
	s.origins[triage.Source(m)]++
	failure := triage.Failure(m)
	group := fingerprint.ID(failure)
	s.sizes[group]++
	if s.sizes[group] == 1 {
		s.examples[group] = SummaryError{state, r.Hiding().Text(m, fingerprint.Line(failure))}
	}
}

// addErrors adds an example of each of the largest groups.
func (s *Summary) addErrors(read sample) {
	groups := slices.Sorted(maps.Keys(read.sizes))
	slices.SortStableFunc(groups, func(a, b string) int { return read.sizes[b] - read.sizes[a] })
	for _, group := range groups[:min(len(groups), maxSummaryErrors)] {
		if example := read.examples[group]; !slices.Contains(s.Errors, example) {
			s.Errors = append(s.Errors, example)
		}
	}
}

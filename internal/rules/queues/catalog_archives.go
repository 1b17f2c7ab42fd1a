package queues

import (
	"context"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// A source (a work queue) can have several dead-letter queues that get the same messages, as when an exchange feeds
// both orders.dlq and an audit queue. Counting both would count each failure twice, and replaying both would send each
// message twice. This file tells the queue with the originals from such an archive: by RabbitMQ's routes where they
// prove it, and otherwise by hints such as names and consumers.

var archiveWord = regexp.MustCompile(`(?i)archiv|audit|backup|copy|copies|history|mirror`)

// NamedAsArchive reports whether the name of a failure queue has a word such as archive or backup. Such a word means
// nothing if the name of its source has one too.
func NamedAsArchive(queue, source string) bool {
	return archiveWord.MatchString(queue) && !archiveWord.MatchString(source)
}

// HasOnlyCopies reports whether the routes prove that q only gets dead letters which another queue of l gets too, so
// that they are no further failures. It considers the dead letters of l.Source, or those of all sources if l has none.
func (l *Listing) HasOnlyCopies(q FailureQueue) bool {
	if l.Source != "" {
		return l.has(q.CopiesOf[l.Source]) // CopiesOf names the queue with the originals
	}
	return q.IsArchiveOf(l.has)
}

// IsArchiveOf reports whether the routes prove that all dead letters of q are also in queues for which isKnown is true.
func (q FailureQueue) IsArchiveOf(isKnown func(queue string) bool) bool {
	for _, source := range q.Sources {
		if original := q.CopiesOf[source]; original == "" || !isKnown(original) {
			return false
		}
	}
	return len(q.Sources) > 0
}

// Rivals returns the other queues of l that get the same dead letters as q, and are at least as likely to have the
// originals. If there are any, only a person can say which queue to empty. It returns none if q is clearly the best
// queue for at least one of its sources.
func (c *Catalog) Rivals(ctx context.Context, l Listing, q FailureQueue) (rivals []string) {
	sources := q.Sources
	if l.Source != "" {
		sources = []string{l.Source}
	}
	for _, source := range sources {
		rivalsBefore := len(rivals)
		for _, other := range l.Queues {
			isTwin := slices.Contains(q.Twins[source], other.Name) // it gets some of the same dead letters
			if isTwin && c.originalityRank(ctx, other, source) >= c.originalityRank(ctx, q, source) {
				rivals = append(rivals, other.Name)
			}
		}
		if len(rivals) == rivalsBefore { // q has no rival for this source
			return nil
		}
	}
	slices.Sort(rivals)
	return slices.Compact(rivals)
}

// originalityRank is higher for a queue that is less likely to be an archive.
func (c *Catalog) originalityRank(ctx context.Context, q FailureQueue, source string) int {
	switch {
	case q.Forwards, c.isConsumed(ctx, q): // its messages leave it without a replay
		return 0
	case NamedAsArchive(q.Name, source):
		return 1
	case !queuename.NamedAfter(q.Name, source):
		return 2
	}
	return 3
}

// OriginalByName guesses which queue of l has the originals, if q is named like an archive. That is a dead-letter queue
// of the same source whose name suggests no archive. It returns "" if there is none.
func (l *Listing) OriginalByName(q FailureQueue) string {
	for _, source := range likelySources(q) {
		for _, other := range l.Queues {
			areDead := q.Role == RoleDead && other.Role == RoleDead
			otherSeemsOriginal := NamedAsArchive(q.Name, source) && !NamedAsArchive(other.Name, source)
			if areDead && otherSeemsOriginal && slices.Contains(likelySources(other), source) {
				return other.Name
			}
		}
	}
	return ""
}

// likelySources returns the known sources of q, or else the queue after which q is named.
func likelySources(q FailureQueue) []string {
	if source := queuename.Source(q.Name); len(q.Sources) == 0 && source != "" {
		return []string{source}
	}
	return q.Sources
}

// ArchiveSign tells people why q may be an archive of another queue of l, or returns "". A replay of l.Source prefers
// the queues without such a sign, and does not continue with q once it has emptied them.
//
// The answer must not depend on which queues are empty. Otherwise, once a replay has emptied the queue with the
// originals, a second replay would send the archive's copies.
func (c *Catalog) ArchiveSign(ctx context.Context, l Listing, q FailureQueue) string {
	if q.Role != RoleDead {
		return ""
	}
	// others are the remaining dead-letter queues of l.
	others := slices.DeleteFunc(l.Kept(), func(other FailureQueue) bool { return other.Role != RoleDead || other.Name == q.Name })
	isConsumed := func(queue FailureQueue) bool { return c.isConsumed(ctx, queue) }
	switch {
	case isConsumed(q):
		return "somebody consumes it"
	case q.Forwards:
		return "its messages move on by themselves"
	case c.sharesRouteWithRival(l.Source, q, others), len(c.Rivals(ctx, l, q)) > 0:
		return "the same route leads to another queue"
	case NamedAsArchive(q.Name, l.Source):
		return "its name suggests an archive"
	case q.Evidence != EvidenceRoute && slices.ContainsFunc(others, isConsumed):
		return "the consumer of another dead-letter queue may fill it"
	}
	return ""
}

// isConsumed reports whether another client uses the messages of q. Holdfast's failure store does not count.
func (c *Catalog) isConsumed(ctx context.Context, q FailureQueue) bool {
	depth, _ := broker.DescribeQueue(ctx, c.Driver, q.Name) // an error shows later, when the queue is read
	return (depth.Consumers > 0 || q.InUse != "") && !c.isMovedToStore(q.Name)
}

// sharesRouteWithRival reports whether the broker routes dead letters both to q and to one of the others that may have
// the originals. If q is named after the source, as orders.dlq is after orders, the other queue counts only if it is
// also named after the source, and not like an archive.
func (c *Catalog) sharesRouteWithRival(source string, q FailureQueue, others []FailureQueue) bool {
	if q.Evidence != EvidenceRoute {
		return false
	}
	isNamedAfterSource := queuename.NamedAfter(q.Name, source)
	return slices.ContainsFunc(others, func(other FailureQueue) bool {
		isRival := queuename.NamedAfter(other.Name, source) && !NamedAsArchive(other.Name, source)
		return other.Evidence == EvidenceRoute && (!isNamedAfterSource || isRival)
	})
}

package queues

import (
	"context"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

var archiveWord = regexp.MustCompile(`(?i)archiv|audit|backup|copy|copies|history|mirror`)

// NamedAsArchive reports whether the name of a failure queue of source has a word for an archive.
func NamedAsArchive(queue, source string) bool {
	return archiveWord.MatchString(queue) && !archiveWord.MatchString(source)
}

// HasOnlyCopies reports whether the routes prove that each dead letter of the listing's source, or of any source if it has
// none, reaches q only together with another queue of l. Such letters are no further failures.
func (l *Listing) HasOnlyCopies(q FailureQueue) bool {
	if l.Source != "" {
		return l.has(q.CopiesOf[l.Source])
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
// originals. If there are any, only a person can say which to empty. A queue has none if it is the best for one source.
func (c *Catalog) Rivals(ctx context.Context, l Listing, q FailureQueue) (rivals []string) {
	sources := q.Sources
	if l.Source != "" {
		sources = []string{l.Source}
	}
	for _, source := range sources {
		before := len(rivals)
		for _, other := range l.Queues {
			isTwin := slices.Contains(q.Twins[source], other.Name)
			if isTwin && c.rankAsOriginal(ctx, other, source) >= c.rankAsOriginal(ctx, q, source) {
				rivals = append(rivals, other.Name)
			}
		}
		if len(rivals) == before {
			return nil
		}
	}
	slices.Sort(rivals)
	return slices.Compact(rivals)
}

// rankAsOriginal is higher for a queue that is less likely to be an archive.
func (c *Catalog) rankAsOriginal(ctx context.Context, q FailureQueue, source string) int {
	switch {
	case q.Forwards, c.isConsumed(ctx, q):
		return 0
	case NamedAsArchive(q.Name, source):
		return 1
	case !queuename.NamedAfter(q.Name, source):
		return 2
	}
	return 3
}

// OriginalByName returns another dead-letter queue of l with the same source as q, if only q is named as an archive. It is a guess.
func (l *Listing) OriginalByName(q FailureQueue) string {
	for _, source := range sourcesOrName(q) {
		for _, other := range l.Queues {
			areDead := q.Role == RoleDead && other.Role == RoleDead
			otherSeemsOriginal := NamedAsArchive(q.Name, source) && !NamedAsArchive(other.Name, source)
			if areDead && otherSeemsOriginal && slices.Contains(sourcesOrName(other), source) {
				return other.Name
			}
		}
	}
	return ""
}

func sourcesOrName(q FailureQueue) []string {
	if source := queuename.Source(q.Name); len(q.Sources) == 0 && source != "" {
		return []string{source}
	}
	return q.Sources
}

// ArchiveSign says why q may have copies of the letters in another queue of l, or is empty. A replay takes such a queue
// only if a person names it. The answer does not depend on which queues are empty, or a second replay would send the
// copies of what the first has sent.
func (c *Catalog) ArchiveSign(ctx context.Context, l Listing, q FailureQueue) string {
	if q.Role != RoleDead {
		return ""
	}
	others := slices.DeleteFunc(l.Kept(), func(other FailureQueue) bool { return other.Role != RoleDead || other.Name == q.Name })
	isConsumed := func(queue FailureQueue) bool { return c.isConsumed(ctx, queue) }
	switch {
	case isConsumed(q):
		return "somebody consumes it"
	case q.Forwards:
		return "its messages move on by themselves"
	case c.sharesRoute(l.Source, q, others), len(c.Rivals(ctx, l, q)) > 0:
		return "the same route leads to another queue"
	case NamedAsArchive(q.Name, l.Source):
		return "its name suggests an archive"
	case q.Evidence != EvidenceRoute && slices.ContainsFunc(others, isConsumed):
		return "the consumer of another dead-letter queue may fill it"
	}
	return ""
}

// isConsumed is false if the consumer is a failure store.
func (c *Catalog) isConsumed(ctx context.Context, q FailureQueue) bool {
	depth, _ := broker.DescribeQueue(ctx, c.Driver, q.Name) // whoever reads it reports an error
	return (depth.Consumers > 0 || q.InUse != "") && !c.stored(q.Name)
}

// sharesRoute reports whether the broker may put one dead letter into q and into another queue. Of such queues, the only
// one that is named after the source has the originals.
func (c *Catalog) sharesRoute(source string, q FailureQueue, others []FailureQueue) bool {
	if q.Evidence != EvidenceRoute {
		return false
	}
	isNamed := queuename.NamedAfter(q.Name, source)
	return slices.ContainsFunc(others, func(other FailureQueue) bool {
		isRival := queuename.NamedAfter(other.Name, source) && !NamedAsArchive(other.Name, source)
		return other.Evidence == EvidenceRoute && (!isNamed || isRival)
	})
}

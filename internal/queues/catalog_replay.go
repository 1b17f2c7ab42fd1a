package queues

import (
	"context"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

var archiveWord = regexp.MustCompile(`(?i)archiv|audit|backup|copy|copies|history|mirror`)

// ArchiveSign says why q may have copies of the letters in another queue of l, or is empty. A replay takes such a queue
// only if a person names it. The answer does not depend on which queues are empty, or a second replay would send the
// copies of what the first has sent.
func (c *Catalog) ArchiveSign(ctx context.Context, l Listing, q FailureQueue) string {
	if q.Role != RoleDead {
		return ""
	}
	others := slices.DeleteFunc(l.Kept(), func(other FailureQueue) bool { return other.Role != RoleDead || other.Name == q.Name })
	switch {
	case c.isConsumed(ctx, q):
		return "somebody consumes it"
	case q.Forwards:
		return "its messages move on by themselves"
	case c.sharesRoute(l.Source, q, others):
		return "the same route leads to another queue"
	case archiveWord.MatchString(q.Name) && !archiveWord.MatchString(l.Source):
		return "its name suggests an archive"
	case q.Evidence != EvidenceRoute && slices.ContainsFunc(others, func(other FailureQueue) bool { return c.isConsumed(ctx, other) }):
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
		isRival := queuename.NamedAfter(other.Name, source) && !archiveWord.MatchString(other.Name)
		return other.Evidence == EvidenceRoute && (!isNamed || isRival)
	})
}

// HasOtherSources reports whether one of the first messages of q has failed in another queue than source. It reads them
// only where that has no side effect.
func (c *Catalog) HasOtherSources(ctx context.Context, q FailureQueue, source string) bool {
	for from := range c.contents(ctx, q).sources {
		if from != "" && !queuename.Overlap(from, source) {
			return true
		}
	}
	return false
}

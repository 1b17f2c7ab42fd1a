package browsecmd

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueRead is what holdfast parked has found in one failure queue. Such a queue may have the failed messages of
// several sources, which are work queues such as orders. Of and Also, from ListedQueue, are the sources for which the
// queue is read. If Of is empty, it is read for all.
type queueRead struct {
	queuesession.ListedQueue
	mayBeWorkQueue bool // only its name suggests that its messages have failed

	depth   broker.Depth   // without the skipped messages
	outcome triage.Outcome // of the scan; its Total is how many messages the scan had to examine

	skipped    int    // messages that could not be browsed, as when another client has them
	whySkipped string // empty if nothing was skipped
	liveWork   int    // if mayBeWorkQueue: the messages that are left out, because they have no record of a failure

	listed    triage.Summary            // the messages that were selected
	bySource  map[string]*sourceSummary // the same messages, by their source
	postponed int                       // those of them that only wait because their handler has asked for that
}

// sourceSummary counts the messages of one source in one failure queue. It is part of --output json.
type sourceSummary struct {
	Source string `json:"queue,omitempty"` // empty if the messages do not name it
	triage.Summary
	Growth int `json:"last_10_minutes"` // those that have failed within growthWindow
}

// growthWindow is the period over which a queue's growth is shown. Growth comes from the times of the failures, so that
// one scan is enough.
const growthWindow = 10 * time.Minute

// add counts a selected message.
func (q *queueRead) add(m *broker.Stored, now time.Time) {
	q.listed.Add(m)
	source := triage.Source(m)
	summary := q.bySource[source]
	if summary == nil {
		summary = &sourceSummary{Source: source}
		q.bySource[source] = summary
	}
	summary.Add(m)
	if failed := triage.FailedAt(m); !failed.IsZero() && now.Sub(failed) < growthWindow {
		summary.Growth++
	}
}

// skipAll counts all messages as skipped.
func (q *queueRead) skipAll(why string) {
	q.skipped += q.depth.Messages
	q.whySkipped = why
	q.depth.Messages = 0
	q.outcome = triage.Outcome{}
}

// skipTaken counts as skipped the messages that have gone between the count and the scan.
func (q *queueRead) skipTaken() {
	q.skipped += q.outcome.Gone
	q.whySkipped = cmp.Or(q.whySkipped, "another client has just taken them; look again")
	q.forgetGone()
}

// forgetGone takes the messages that have gone between the count and the scan out of the counts.
func (q *queueRead) forgetGone() {
	q.depth.Messages -= q.outcome.Gone
	q.outcome.Total -= q.outcome.Gone
	q.outcome.Gone = 0
}

// skipUnreachedHeld is for a hold queue. It counts as skipped the messages that the broker has counted there, but has
// not handed out.
func (q *queueRead) skipUnreachedHeld() {
	unreached := q.depth.Messages - q.outcome.Total
	if q.Found.Role == queues.RoleHold && q.outcome.Incomplete != "" && unreached > 0 {
		q.skipped += unreached
		q.whySkipped = cmp.Or(q.whySkipped, "another client has them. They come back by themselves while a consumer runs")
	}
}

// correctEstimate replaces an approximate depth by what the scan has shown. If the scan has stopped at the limit, the
// estimate is all that is known of the rest.
func (q *queueRead) correctEstimate(limit int) {
	scanned := q.outcome.Total
	if hasReadAll := limit == 0 || scanned < limit; hasReadAll {
		q.depth.Messages = scanned
		return
	}
	if q.depth.Messages <= scanned {
		q.depth.Messages = scanned
		q.outcome.Incomplete = q.Queue + " may have more messages than --limit (0 looks at all)"
	}
}

// beyondLimit is how many messages of the depth the scan has not reached. It is negative if the scan has found more.
func (q *queueRead) beyondLimit() int {
	reached := q.outcome.Total + q.outcome.MoreParts // The depth counts each part of a large message that was split.
	return q.depth.Messages - reached
}

// unread counts the messages that are skipped, or beyond --limit.
func (q *queueRead) unread() int { return max(q.beyondLimit(), 0) + q.skipped }

// origins counts the listed messages by their source.
func (q *queueRead) origins() queuesession.Origins {
	origins := queuesession.Origins{}
	for source, summary := range q.bySource {
		origins[source] = summary.Count
	}
	return origins
}

// count describes the queue for the summary of its source, so it includes the messages that the filter leaves out. The
// summary uses this instead of counting again, and so agrees with the list.
func (q *queueRead) count() queuesession.QueueCount {
	unread := q.unread()
	notOwn := q.outcome.Elsewhere + q.outcome.Unknown + q.liveWork // of other or unknown sources, or not failed
	holdMayHaveMore := q.Found.Role == queues.RoleHold && q.outcome.Incomplete != "" && unread == 0
	count := queuesession.QueueCount{
		Messages: q.outcome.Total - notOwn + unread, Read: q.listed.Count, Postponed: q.postponed,
		Live: q.liveWork, IsDoubtful: q.mayBeWorkQueue, Approximate: q.depth.Approximate, AtLeast: holdMayHaveMore,
	}
	if count.AtLeast && count.Messages == 0 {
		return queuesession.QueueCount{Messages: queuesession.Uncounted}
	}
	// If sources share the queue, a message that was not listed may be another's. The count is then an upper bound.
	sharesUnlisted := len(q.Also) > 0 && count.Read < count.Messages
	mayShareUnread := q.Of != "" && unread > 0
	count.AtMost = sharesUnlisted || mayShareUnread
	if count.Read == count.Messages {
		count.Newest = q.listed.Newest
	}
	return count
}

// matches counts only the messages that the filter has selected, of any source, as an input of [contents.Failed].
func (q *queueRead) matches(selection triage.Selection) contents.Place {
	place := q.count().Place(q.Found.Role)
	place.Unread = int64(q.unread()) // Place has also counted the messages that do not match as unread.
	place.IsFiltered = !selection.Empty()
	// MayBeTooHigh makes the count an upper bound. Here only unread messages can inflate it, and they count only if
	// there is no filter.
	place.MayBeTooHigh = place.MayBeTooHigh && place.Unread > 0 && !place.IsFiltered
	return place
}

// mayHaveMoreOf reports whether the queue has unread messages that may belong to g. That is so if it gets the failures
// of one of the sources of g, or if its sources are unknown.
func (q *queueRead) mayHaveMoreOf(g *triage.Group) bool {
	if q.unread() == 0 && !q.count().Place(q.Found.Role).IsIncomplete {
		return false
	}
	sources := slices.Concat(q.Found.Sources, q.Also, sortedKeys(q.bySource))
	if q.Of != "" {
		sources = append(sources, q.Of)
	}
	return len(sources) == 0 || slices.ContainsFunc(sources, func(source string) bool { return g.Queues[source] > 0 })
}

package browsecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file makes the first lines of holdfast parked. Each named source, which is a work queue such as orders, gets a
// summary of all its messages: failed, retrying and waiting. Other listings get one line that counts what was found.

// summarizeSources returns the summary of each named source, whatever the filter selects.
func summarizeSources(ctx context.Context, session *queuesession.Session, req *parkedRequest, scan *scanResult) (all []queuesession.Summary) {
	if !req.isText && req.groupsOnly { // With --messages=false, JSON has no summaries.
		return nil
	}
	for _, listing := range req.listings {
		// Skip a listing of one single failure queue, as when the user has typed that queue's name.
		if listing.Source != "" && !listing.IsFinal() {
			all = append(all, summarizeSource(ctx, session, scan, listing))
		}
	}
	return all
}

// summarizeSource reuses the counts of the scan. Several named sources may share a dead-letter queue, so it narrows the
// count of such a queue to the messages of this source.
func summarizeSource(ctx context.Context, session *queuesession.Session, scan *scanResult, listing queues.Listing) queuesession.Summary {
	counts := map[string]queuesession.QueueCount{}
	maps.Copy(counts, scan.retries.byQueue)
	for _, read := range scan.reads {
		counts[read.Queue] = read.count()
	}
	var unnamed []queues.UnnamedLetters // Dead letters that name no source, and may be this one's.
	for _, read := range scan.reads {
		if read.Of == listing.Source || slices.Contains(read.Also, listing.Source) {
			ofThisSource, unnamedHere := session.Queues.NarrowCount(ctx, counts[read.Queue], read.Queue, listing.Source, read.origins())
			counts[read.Queue] = ofThisSource
			unnamed = append(unnamed, unnamedHere...)
		}
	}
	summary := queuesession.Summarizer{Session: session}.Summarize(ctx, []queues.Listing{listing}, counts)[0]
	summary.Unnamed = append(summary.Unnamed, unnamed...)
	return summary
}

// headline is a line of counts, such as "orders: 3 failed, 0 retrying, 12 waiting".
type headline struct {
	text    string
	unnamed []queues.UnnamedLetters // dead letters that may be this source's, but are not in its count
}

// headlines words the counts of a listing.
type headlines struct {
	req       *parkedRequest
	scan      *scanResult
	summaries []queuesession.Summary
}

// lines returns a headline for each summary, and one for the whole listing unless the summaries cover it.
func (h headlines) lines(groups []listedGroup) (all []headline) {
	for _, s := range h.summaries {
		// Even if the summary could not count a failure queue, the scan may have listed messages from it. If only one
		// source was named, they are all its own, so they raise its lower bound.
		if s.FailedAtLeast && len(s.Unnamed) == 0 && len(h.req.listings) == 1 {
			s.Failed = max(s.Failed, countMessages(groups))
		}
		all = append(all, headline{text: s.Queue + ": " + s.Headline(), unnamed: s.Unnamed})
	}
	isCovered := len(h.summaries) > 0 && len(h.summaries) == len(h.req.listings)
	if !isCovered && h.scan.hasFoundAny() {
		all = append(all, headline{text: h.scanHeadline()})
	}
	return all
}

// countMessages sums the groups. Without groups it returns [queuesession.Uncounted], which is negative.
func countMessages(groups []listedGroup) (n int64) {
	for _, g := range groups {
		n += int64(g.Count)
	}
	if n == 0 {
		return queuesession.Uncounted
	}
	return n
}

// scanHeadline counts what the scan has found.
func (h headlines) scanHeadline() string {
	failed := h.scan.failed(h.req.selection)
	if h.req.namesFailureQueue { // The user may have named any queue, so this does not say "failed".
		return h.req.from + ": " + failed.FailedText() + " " + textfmt.Noun(failed.Failed, "message")
	}
	text := failed.FailedText() + " failed"
	if retrying, mayBeMore := h.scan.retrying(); retrying > 0 {
		text += ", " + groupblock.CountText(int64(retrying), mayBeMore) + " retrying"
	}
	sources := h.scan.sourcesWithMessages()
	for _, q := range h.scan.retries.waiting {
		sources[q.OnlySource()] = true
	}
	switch {
	case len(sources) > 1:
		return fmt.Sprintf("%d queues: %s", len(sources), text)
	case len(sources) == 1 && !sources[""] && len(h.scan.skipped()) == 0:
		return sortedKeys(sources)[0] + ": " + text
	}
	return text
}

// alreadyNameTheSource reports whether all listed messages are from one source, and the headline names it. The groups
// then need not repeat it.
func (h headlines) alreadyNameTheSource() bool {
	sources := h.scan.sourcesWithMessages()
	if len(sources) != 1 || sources[""] || h.req.namesFailureQueue {
		return false
	}
	if len(h.summaries) > 0 {
		return len(h.summaries) == 1 && sources[h.summaries[0].Queue]
	}
	othersAreRetrying := slices.ContainsFunc(h.scan.retries.waiting, func(q queues.FailureQueue) bool { return !sources[q.OnlySource()] })
	return len(h.scan.skipped()) == 0 && !othersAreRetrying
}

// errorsWithoutGroup returns the errors that go below the headlines. Those are the samples of the summaries, and the
// errors with which handlers have postponed messages. It leaves out repeats, and errors that one of the groups shows
// anyway.
func errorsWithoutGroup(summaries []queuesession.Summary, postponed []groupblock.Block, groups []listedGroup) (all []queuesession.SummaryError) {
	var candidates []queuesession.SummaryError
	for _, s := range summaries {
		candidates = append(candidates, s.Errors...)
	}
	for _, block := range firstFew(postponed) {
		candidates = append(candidates, queuesession.SummaryError{State: stateRetrying, Error: cmp.Or(block.Example, fingerprint.ShortTitle(block.Headline))})
	}
	isShown := map[string]bool{}
	for _, g := range groups {
		isShown[fingerprint.ShortTitle(g.Title)] = true
	}
	for _, e := range candidates {
		title := fingerprint.ShortTitle(fingerprint.Title(e.Error))
		if !isShown[title] {
			all = append(all, e)
		}
		isShown[title] = true
	}
	return all
}

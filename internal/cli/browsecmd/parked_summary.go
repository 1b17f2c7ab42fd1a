package browsecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// tally keeps what a scan has found, so that the summary agrees with the list and counts nothing twice.
func (l *parkedListing) tally(s queuesession.ListedQueue, depth broker.Depth, unread, live int, o triage.Outcome, shown triage.Summary, postponed int) {
	unseen := max(depth.Messages-o.Total-o.MoreParts, 0) + unread
	t := queuesession.Tally{Messages: o.Total - o.Elsewhere - o.Unknown - live + unseen, AtMost: len(s.Also) > 0 || s.Of != "" && unseen > 0}
	t.Read = shown.Count
	t.Postponed = postponed
	t.Approximate = depth.Approximate
	if shown.Count == t.Messages {
		t.Newest = shown.Newest
	}
	t.AtLeast = s.Found.Role == queues.RoleHold && o.Incomplete != "" && unseen == 0
	if t.AtLeast && t.Messages == 0 {
		t = queuesession.Tally{Messages: queuesession.Uncounted}
	}
	l.tallies[s.Queue] = t
	l.depths[s.Queue] = depth
	l.unread += unseen
	l.failed.AddFailed(queues.FailedCount{Failed: int64(shown.Count - postponed), FailedAtLeast: t.AtLeast || t.Messages == queuesession.Uncounted})
	switch {
	case unseen == 0:
	case l.selection.Empty():
		mayBeOthers := t.AtMost || s.Found.Role == queues.RoleHold || s.Found.Role == queues.RoleDead && s.Found.Doubtful()
		l.failed.AddFailed(queues.FailedCount{Failed: int64(unseen), FailedAtMost: mayBeOthers})
	default:
		l.failed.AddFailed(queues.CountFailed(queuesession.Uncounted))
	}
}

// tallyRetries takes the counts of l.returning. A queue that could not be counted has a gap.
func (l *parkedListing) tallyRetries(all queues.Listing) {
	for _, q := range all.Queues {
		if q.Role == queues.RoleRetry && !slices.ContainsFunc(all.Gaps, func(g queues.Gap) bool { return g.Queue == q.Name }) {
			l.tallies[q.Name] = queuesession.Tally{}
		}
	}
	for _, q := range l.returning {
		l.tallies[q.Name] = queuesession.Tally{Messages: q.Messages}
	}
}

// summarize describes each named queue, whatever the filter selects.
func (l *parkedListing) summarize(ctx context.Context) {
	if l.CSV() || l.JSON() && l.groupsOnly {
		return
	}
	for _, listing := range l.location.Named.Listings {
		if listing.Source != "" && !listing.IsFinal() {
			l.sourceStates = append(l.sourceStates, l.location.Summarize(ctx, listing, l.tallies))
		}
	}
}

// printHeadlines gives each count once. The errors of messages that are still retrying follow, unless a group has them.
func (l *parkedListing) printHeadlines(groups []listedGroup) {
	var others []queuesession.SummaryError
	for _, s := range l.sourceStates {
		if s.FailedAtLeast && len(l.location.Named.Listings) == 1 { // a place without a count may still have shown messages
			s.Failed = max(s.Failed, countOf(groups))
		}
		fmt.Fprintln(l.Stdout, l.Heading(render.Printable(s.Queue)+": "+s.Headline()))
		others = append(others, s.Errors...)
	}
	if !l.summarizesAll() && l.hasFoundAny() {
		fmt.Fprintln(l.Stdout, l.Heading(render.Printable(l.ownHeadline())))
	}
	postponed := l.postponed.Blocks()
	for _, block := range postponed[:min(len(postponed), maxNames)] {
		others = append(others, queuesession.SummaryError{State: stateRetrying, Error: cmp.Or(block.Example, fingerprint.ShortTitle(block.Headline))})
	}
	told := map[string]bool{}
	for _, g := range groups {
		told[fingerprint.ShortTitle(g.Title)] = true
	}
	for _, e := range others {
		title := fingerprint.ShortTitle(fingerprint.Title(e.Error))
		if !told[title] {
			fmt.Fprintln(l.Stdout, render.Truncate("  "+e.State+": "+render.Printable(e.Error), l.TextWidth()))
		}
		told[title] = true
	}
}

// countOf is unknown if there are no groups.
func countOf(groups []listedGroup) (n int64) {
	for _, g := range groups {
		n += int64(g.Count)
	}
	return cmp.Or(n, queuesession.Uncounted)
}

// summarizesAll is false if the listing is not just that of the named queues.
func (l *parkedListing) summarizesAll() bool {
	return len(l.sourceStates) > 0 && len(l.sourceStates) == len(l.location.Named.Listings)
}

func (l *parkedListing) hasFoundAny() bool { return l.seen+len(l.skipped)+len(l.returning) > 0 }

// ownHeadline counts what the listing has found. A queue that somebody names with --from may have any messages.
func (l *parkedListing) ownHeadline() string {
	if l.namesPlace {
		noun := textfmt.Noun(l.failed.Failed, "message")
		return l.location.Flags.From + ": " + l.failed.FailedText() + " " + noun
	}
	text := l.failed.FailedText() + " failed"
	retrying := 0
	for _, q := range l.returning {
		retrying += q.Messages
	}
	for _, n := range l.postponedOf {
		retrying += n
	}
	if retrying > 0 {
		text += ", " + textfmt.Number(int64(retrying)) + " retrying"
	}
	sources := l.sources()
	for _, q := range l.returning {
		sources[q.OnlySource()] = true
	}
	switch {
	case len(sources) > 1:
		return fmt.Sprintf("%d queues: %s", len(sources), text)
	case len(sources) == 1 && !sources[""] && len(l.skipped) == 0:
		return sortedKeys(sources)[0] + ": " + text
	}
	return text
}

// headlineNamesSource reports whether a group need not repeat the queue of its messages.
func (l *parkedListing) headlineNamesSource() bool {
	sources := l.sources()
	if len(sources) != 1 || sources[""] || l.namesPlace {
		return false
	}
	if len(l.sourceStates) > 0 {
		return len(l.sourceStates) == 1 && sources[l.sourceStates[0].Queue]
	}
	return len(l.skipped) == 0 && !slices.ContainsFunc(l.returning, func(q queues.FailureQueue) bool { return !sources[q.OnlySource()] })
}

// noteUncountedHolds keeps a few parked samples from being taken for the whole of an outage.
func (l *parkedListing) noteUncountedHolds() {
	for _, s := range l.sourceStates {
		if s.Held == queuesession.Uncounted {
			l.notes = append(l.notes, "the held messages of "+s.Queue+" could not be counted, so more may have failed")
		}
	}
}

// noteBacklogs is for an outage with a health check, in which messages wait and none fails.
func (l *parkedListing) noteBacklogs() {
	for _, s := range l.sourceStates {
		waiting := textfmt.Amount(s.Waiting, "waiting message")
		switch {
		case s.Waiting <= 0, !l.asksForLiveFailures():
		case !l.selection.Empty():
			l.notes = append(l.notes, fmt.Sprintf("%s has %s, so copies may still fail, or block it: look again in a minute", s.Queue, waiting))
		case s.Waiting > s.WithConsumers:
			l.notes = append(l.notes, fmt.Sprintf("%s itself has %s. A consumer takes none while it is paused or its health check fails", s.Queue, waiting))
		}
	}
}

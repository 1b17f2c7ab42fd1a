package browsecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueRead is what the scan of one failure queue has found.
type queueRead struct {
	queuesession.ListedQueue
	origins                 queuesession.Origins // of the listed messages
	postponed, live, unread int

	matches contents.Place // those that the filter selects, of any source
}

// tally keeps what a scan has found, so that the summary agrees with the list and counts nothing twice.
func (l *parkedListing) tally(read queueRead, depth broker.Depth, o triage.Outcome, shown triage.Summary) {
	isHold := read.Found.Role == queues.RoleHold
	t := queuesession.QueueCount{
		Messages: o.Total - o.Elsewhere - o.Unknown - read.live + read.unread, Read: shown.Count, Postponed: read.postponed,
		Live: read.live, IsDoubtful: l.isDoubtful(read.ListedQueue), Approximate: depth.Approximate,
		AtLeast: isHold && o.Incomplete != "" && read.unread == 0,
	}
	t.AtMost = len(read.Also) > 0 && t.Read < t.Messages || read.Of != "" && read.unread > 0
	if shown.Count == t.Messages {
		t.Newest = shown.Newest
	}
	if t.AtLeast && t.Messages == 0 {
		t = queuesession.QueueCount{Messages: queuesession.Uncounted}
	}
	read.matches = t.Place(read.Found.Role)
	read.matches.Unread = int64(read.unread) // the tally also has those that do not match
	read.matches.IsFiltered = !l.selection.Empty()
	read.matches.MayBeOthers = read.matches.MayBeOthers && read.unread > 0 && l.selection.Empty()
	l.reads = append(l.reads, read)
	l.tallies[read.Queue] = t
	l.depths[read.Queue] = depth
	l.unread += read.unread
}

// failed counts the failed messages that match, in all queues of the listing.
func (l *parkedListing) failed() queues.FailedCount {
	places := []contents.Place{{IsIncomplete: l.hasErrors || len(l.gaps) > 0 || l.session.Coverage.Incomplete}}
	for _, read := range l.reads {
		places = append(places, read.matches)
	}
	return contents.Failed(places...)
}

// mayHaveMore reports whether messages that were not read may belong to a group, because they lie beside some of its own,
// or have failed in one of its queues.
func (l *parkedListing) mayHaveMore(g *triage.Group) bool {
	return l.hasErrors || slices.ContainsFunc(l.reads, func(read queueRead) bool {
		if read.unread == 0 && !read.matches.IsIncomplete {
			return false
		}
		sources := slices.Concat(read.Found.Sources, read.Also, slices.Collect(maps.Keys(read.origins)))
		if read.Of != "" {
			sources = append(sources, read.Of)
		}
		return len(sources) == 0 || slices.ContainsFunc(sources, func(source string) bool { return g.Queues[source] > 0 })
	})
}

// tallyRetries takes the counts of l.returning. A queue that could not be counted has a gap.
func (l *parkedListing) tallyRetries(all queues.Listing) {
	for _, q := range all.Queues {
		if q.Role == queues.RoleRetry && !slices.ContainsFunc(all.Gaps, func(g queues.Gap) bool { return g.Queue == q.Name }) {
			l.tallies[q.Name] = queuesession.QueueCount{}
		}
	}
	for _, q := range l.returning {
		l.tallies[q.Name] = queuesession.QueueCount{Messages: q.Messages}
	}
}

// summarize describes each named queue, whatever the filter selects.
func (l *parkedListing) summarize(ctx context.Context) {
	if l.CSV() || l.JSON() && l.groupsOnly {
		return
	}
	for _, listing := range l.session.Queues.Named.Listings {
		if listing.Source != "" && !listing.IsFinal() {
			l.sourceStates = append(l.sourceStates, l.summarizeSource(ctx, listing))
		}
	}
}

// summarizeSource gives a source only its own letters of a dead-letter queue, which several named sources may share.
func (l *parkedListing) summarizeSource(ctx context.Context, listing queues.Listing) queuesession.Summary {
	tallies := maps.Clone(l.tallies)
	var unnamed []queues.UnnamedLetters
	for _, read := range l.reads {
		if read.Of == listing.Source || slices.Contains(read.Also, listing.Source) {
			own, apart := l.session.Queues.NarrowCount(ctx, tallies[read.Queue], read.Queue, listing.Source, read.origins)
			tallies[read.Queue] = own
			unnamed = append(unnamed, apart...)
		}
	}
	s := queuesession.Summarizer{Session: l.session}.Summarize(ctx, []queues.Listing{listing}, tallies)[0]
	s.Unnamed = append(s.Unnamed, unnamed...)
	return s
}

// printHeadlines gives each count once. The errors of messages that are still retrying follow, unless a group has them.
func (l *parkedListing) printHeadlines(groups []listedGroup) {
	var others []queuesession.SummaryError
	for _, s := range l.sourceStates {
		if s.FailedAtLeast && len(s.Unnamed) == 0 && len(l.session.Queues.Named.Listings) == 1 { // a place without a count may still have shown messages
			s.Failed = max(s.Failed, countOf(groups))
		}
		fmt.Fprintln(l.Stdout, l.Heading(render.Printable(s.Queue)+": "+s.Headline()))
		for _, letters := range s.Unnamed {
			fmt.Fprintln(l.Stdout, "  "+render.Printable(letters.String()))
		}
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
	return len(l.sourceStates) > 0 && len(l.sourceStates) == len(l.session.Queues.Named.Listings)
}

func (l *parkedListing) hasFoundAny() bool { return l.seen+len(l.skipped)+len(l.returning) > 0 }

// ownHeadline counts what the listing has found. A queue that somebody names with --from may have any messages.
func (l *parkedListing) ownHeadline() string {
	failed := l.failed()
	if l.namesPlace {
		noun := textfmt.Noun(failed.Failed, "message")
		return l.session.Queues.Named.From + ": " + failed.FailedText() + " " + noun
	}
	text := failed.FailedText() + " failed"
	retrying := 0
	for _, q := range l.returning {
		retrying += q.Messages
	}
	for _, n := range l.postponedOf {
		retrying += n
	}
	if retrying > 0 {
		mayBeMore := slices.ContainsFunc(l.reads, func(read queueRead) bool { return read.postponed > 0 && read.unread > 0 })
		text += ", " + groupblock.CountText(int64(retrying), mayBeMore) + " retrying"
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
		switch {
		case s.Held != queuesession.Uncounted:
		case s.HasNoReader:
			l.notes = append(l.notes, "no consumer of "+s.Queue+" was found, so its counts may be incomplete")
		default:
			l.notes = append(l.notes, "the held messages of "+s.Queue+" could not be counted, so more may have failed")
		}
	}
}

// noteWaitingCopies keeps the search for a replay's failures from giving an all-clear before its copies have run.
func (l *parkedListing) noteWaitingCopies() {
	for _, s := range l.sourceStates {
		if s.Waiting > 0 && len(l.selection.ReplayIDs) > 0 {
			waiting := textfmt.Amount(s.Waiting, "waiting message")
			l.notes = append(l.notes, fmt.Sprintf("%s has %s, so copies may still fail, or block it: look again in a minute", s.Queue, waiting))
		}
	}
}

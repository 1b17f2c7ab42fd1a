package browsecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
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
	l.tallies[s.Queue] = t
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

func (l *parkedListing) printSummaries() (err error) {
	for _, s := range l.sourceStates {
		err = errors.Join(err, s.Print(l.Runtime))
	}
	if len(l.sourceStates) > 0 && !l.JSON() {
		fmt.Fprintln(l.Stdout)
	}
	return err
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

package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// holdfast serve moves the messages of parked and dead-letter queues into the failure store. That is called draining.
// Serve then groups the messages by their cause, and runs the plans that replay or discard them.

// FailureFacts describes a failure store.
type FailureFacts struct {
	// Name names the database in findings. It has no credentials.
	Name   string
	SQLite bool

	failures.Status

	// Differences lists the counters that disagree with the stored rows. It is the result of [failures.Store.Recount],
	// if somebody has run that.
	Differences []string
}

// Crowded reports whether the store has outgrown SQLite, which has only one writer. It takes the number of stored
// messages from the store's counters, its Books.
func (s *FailureFacts) Crowded() bool {
	const sqliteCapacity = 5_000_000 // messages
	return s.SQLite && s.Books.Arrived-s.Books.Removed >= sqliteCapacity
}

func (s *FailureFacts) subject() string { return "failure store in " + s.Name }

// failureChecks inspect a failure store.
var failureChecks = []Check{
	{ID: "HF140", Title: "failure store whose counters do not add up", Needs: SourceFailures, Runbook: deadLetterRunbook, Find: findUnbalancedCounters},
	{ID: "HF141", Title: "failure store that is stuck or behind", Needs: SourceFailures, Runbook: deadLetterRunbook, Find: findStuckStore},
	{ID: "HF142", Title: "failed messages that wait in the failure store", Needs: SourceFailures, Runbook: deadLetterRunbook, Find: findWaitingInStore},
	{ID: "HF143", Title: "failure store that has outgrown SQLite", Needs: SourceFailures, Runbook: deadLetterRunbook, Find: findOutgrownSQLite},
}

// findUnbalancedCounters reports that the store's counters (its Books) do not add up, or disagree with its rows.
func findUnbalancedCounters(f *Facts) []Finding {
	s := f.Failures
	books := s.Books
	if books.Balanced() && len(s.Differences) == 0 {
		return nil
	}
	counters := fmt.Sprintf("%d arrived: %d unread, %d removed", books.Arrived, books.Unread, books.Removed)
	for _, state := range failures.States() {
		if n := books.States[state]; n != 0 {
			counters += fmt.Sprintf(", %d %s", n, state)
		}
	}
	return []Finding{{
		Severity: Error, Subject: s.subject(), Summary: "it cannot account for every message that has arrived",
		Evidence: truncateList(append([]string{counters}, s.Differences...)),
		Notice:   "counts are wrong, and failed messages may be missing",
		Remedy:   []string{"Back up the database. Find out who has changed its tables, or has restored only some of them.", "If nobody has, report this as a bug in Holdfast."},
	}}
}

// maxGroupingLag is how long grouping may lag behind. It usually takes less than a second.
const maxGroupingLag = 5 * time.Minute

// findStuckStore finds the reasons why new failures do not show in the store: it cannot drain a queue, has stopped
// draining one, is behind with grouping, or no holdfast serve works on it (Served is false).
func findStuckStore(f *Facts) (found []Finding) {
	s := f.Failures
	flagged := f.drainedQueues() // the queues that the broker shows as drained; the store may disagree
	report := func(severity Severity, subject, summary, evidence string) {
		found = append(found, Finding{
			Severity: severity, Subject: subject, Summary: summary, Evidence: []string{evidence},
			Notice: "new failures are missing from the groups; none is lost",
			Remedy: []string{"Check that holdfast serve runs, and read its log. To test its configuration:", "holdfast serve --check"},
		})
	}
	for _, failureQueue := range s.Places { // the queues that the store drains, or once did
		subject := fmt.Sprintf("queue %q on broker %q", failureQueue.Queue, failureQueue.Broker)
		flagIsStale := slices.Contains(flagged, failureQueue.Queue) && !s.drains(failureQueue.Queue)
		switch {
		case failureQueue.Drained && failureQueue.Trouble != "":
			report(Error, subject, "the failure store cannot take its messages", failureQueue.Trouble)
		case s.Served && flagIsStale:
			report(Warning, subject, "the failure store no longer takes its messages", "the queue still has the store's mark, which holdfast store give-back removes")
		}
	}
	hasWork := len(s.Backlogs)+len(s.Plans) > 0 // messages wait in it, or it has plans to carry out
	inUse := hasWork || slices.ContainsFunc(flagged, s.drainsOrOnceDrained)
	groupingLag := s.At.Sub(s.UnreadSince) // an unread message is stored, but has no group yet
	switch {
	case s.Books.Unread > 0 && groupingLag > maxGroupingLag:
		report(Error, s.subject(), countWaiting(s.Books.Unread, "message")+" for a group", "the oldest arrived "+formatAge(groupingLag)+" ago")
	case !s.Served && inUse:
		report(Warning, s.subject(), "no holdfast serve works on it", "nobody takes in failures or carries out plans")
	}
	return found
}

// findWaitingInStore reports the failed messages that wait in the store, and those that its retention will soon remove.
// HF027 and HF128 miss them, because they look at the queues, which the store has emptied.
func findWaitingInStore(f *Facts) (found []Finding) {
	s := f.Failures
	for _, b := range s.Backlogs {
		summary := countWaiting(b.Waiting, "failed message") + " in the failure store for a person"
		if !b.Oldest.IsZero() {
			summary += ", the oldest for " + formatAge(s.At.Sub(b.Oldest))
		}
		found = append(found, Finding{
			// Queue is the work queue in which they failed, and Place the queue from which the store took them.
			Severity: Warning, Subject: fmt.Sprintf("messages of %q from %q on broker %q", b.Queue, b.Place, b.Broker),
			Summary: summary, Evidence: []string{"they are in " + s.Name},
			Notice: "these messages have not been processed",
			Remedy: []string{"holdfast groups " + textfmt.ShellWord(string(failures.Filter("").And("place", b.Place)))},
		})
	}
	if s.Expiring > 0 { // the messages that retention will remove within the period failures.Warning
		found = append(found, Finding{
			Severity: Error, Subject: s.subject(), Evidence: []string{s.Policy.String()},
			Summary: fmt.Sprintf("retention will remove %s within %s", count(s.Expiring, "failed message"), formatAge(failures.Warning)),
			Notice:  "these messages will never be processed",
			Remedy:  []string{"Replay or discard them, or raise retention.waiting_days."},
			Limits:  "they are counted once an hour",
		})
	}
	return found
}

func findOutgrownSQLite(f *Facts) []Finding {
	s := f.Failures
	if !s.Crowded() {
		return nil
	}
	return []Finding{{
		Severity: Warning, Subject: s.subject(), Summary: "it has 5 million messages or more, and SQLite has only one writer",
		Evidence: []string{count(s.Books.Arrived-s.Books.Removed, "message"), s.Policy.String()},
		Notice:   "new failures appear late while old messages are removed",
		Remedy:   []string{"Lower retention.closed_days, or move to PostgreSQL: give the messages back, and start serve on the new database."},
	}}
}

// drainsOrOnceDrained reports whether the store drains a queue of this name, or once did. s may be nil.
func (s *FailureFacts) drainsOrOnceDrained(queue string) bool {
	return s != nil && slices.ContainsFunc(s.Places, func(p failures.Place) bool { return p.Queue == queue })
}

// drains reports whether a serve now drains a queue of this name, on any broker. It ignores the broker, because the
// doctor does not know what the store calls the broker that it inspects.
func (s *FailureFacts) drains(queue string) bool {
	return slices.ContainsFunc(s.Places, func(p failures.Place) bool { return p.Queue == queue && p.Drained })
}

// oldestInFailureStore is [Facts.oldestParked] for the failure store alone.
func (f *Facts) oldestInFailureStore(includes func(queue string) bool) (oldest time.Duration, where string) {
	if s := f.Failures; s != nil {
		for _, b := range s.Backlogs {
			if waited := s.At.Sub(b.Oldest); includes(b.Queue) && !b.Oldest.IsZero() && waited > oldest {
				oldest = waited
				where = fmt.Sprintf("the failure store, from %q", b.Place)
			}
		}
	}
	return oldest, where
}

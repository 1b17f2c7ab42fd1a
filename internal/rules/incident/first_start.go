package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Backlogs and dead letters that were there before serve (the monitoring server) first ran raise no alarm. But they are
// often why somebody has installed serve. So it lists these leftovers once, in a report of the kind [Found].

const (
	// The report waits firstReportDelay for a few polls, which list the dead letters and find the consumers. If those
	// have not covered all queues by then, it waits up to maxFirstReportDelay.
	firstReportDelay    = 45 * time.Second
	maxFirstReportDelay = 5 * time.Minute

	maxReportedQueues = 5
)

// Leftovers counts the messages of a queue that no alarm will mention.
type Leftovers struct {
	Backlog     int64 // waiting messages, if the queue has shown no sign of a consumer
	DeadLetters int64
	MayBeLive   int64 // further messages, in a queue of which only the name suggests failures
	Unasked     bool  // the broker has not been asked about the queue yet, so the counts say nothing
}

func (l Leftovers) describe() string {
	var parts []string
	if l.Backlog > 0 {
		parts = append(parts, textfmt.Amount(l.Backlog, "waiting message")+" and no sign of a consumer")
	}
	if l.DeadLetters > 0 {
		parts = append(parts, textfmt.Amount(l.DeadLetters, "dead letter"))
	}
	if l.MayBeLive > 0 {
		parts = append(parts, textfmt.Amount(l.MayBeLive, "message")+" in a queue whose name suggests failures")
	}
	return strings.Join(parts, ", and ")
}

// NoteFirstLook starts the wait for the report. Call it at the first poll that a broker answers for this store.
func (l *List) NoteFirstLook(now time.Time) {
	if l.FirstLookAt.IsZero() {
		l.FirstLookAt = now
	}
}

// reportLeftovers raises one report for each team whose queues have leftovers. It does so once in the life of a store.
func (o observer) reportLeftovers(s Survey, verdicts []Verdict) {
	l := o.list
	if !l.isFirstReportDue(s, verdicts, o.now) {
		return
	}
	l.Reported = true
	onlyWatched := map[string]bool{} // by broker: serve takes none of its messages into a store
	for _, listing := range s.Listings {
		onlyWatched[listing.Broker] = listing.OnlyWatched
	}
	byTeam := map[string][]Verdict{}
	for _, v := range verdicts {
		// If serve takes dead letters into a failure store, old ones need no report. They get an incident for their
		// error, or a reminder that the store does not take their queue.
		if !onlyWatched[v.Broker] {
			v.Leftovers.DeadLetters = 0
			v.Leftovers.MayBeLive = 0
		}
		if team := o.teamOf(v.Source); !v.Unwatched && v.Leftovers.describe() != "" {
			byTeam[team] = append(byTeam[team], v)
		}
	}
	for team, teamVerdicts := range byTeam {
		in := leftoverReport(teamVerdicts)
		in.Team = team
		in.Owner = team
		key := Found + "/" + team
		l.Raise(key, key, in, o.now)
	}
}

func (l *List) isFirstReportDue(s Survey, verdicts []Verdict, now time.Time) bool {
	age := now.Sub(l.FirstLookAt)
	if l.FirstLookAt.IsZero() || l.Reported || age < firstReportDelay {
		return false
	}
	return age >= maxFirstReportDelay || coversAllQueues(s, verdicts)
}

func coversAllQueues(s Survey, verdicts []Verdict) bool {
	for _, listing := range s.Listings {
		if !listing.Complete {
			return false
		}
	}
	for _, v := range verdicts {
		if v.Leftovers.Unasked {
			return false
		}
	}
	return true
}

// leftoverReport words the report for some queues, and names those with the most leftovers. It reorders verdicts.
func leftoverReport(verdicts []Verdict) Incident {
	in := Incident{Kind: Found, Link: "queues"}
	if len(verdicts) == 1 {
		in.Link = verdicts[0].Link()
	}
	slices.SortStableFunc(verdicts, func(a, b Verdict) int {
		return cmp.Or(cmp.Compare(b.Leftovers.Backlog, a.Leftovers.Backlog), cmp.Compare(b.Leftovers.DeadLetters, a.Leftovers.DeadLetters))
	})
	var lines []string
	for i, v := range verdicts {
		in.Sources = append(in.Sources, v.Source)
		if i < maxReportedQueues {
			lines = append(lines, fmt.Sprintf("%.100s has %s", v.Queue, v.Leftovers.describe()))
		}
	}
	if more := len(verdicts) - len(lines); more > 0 {
		lines = append(lines, "the console lists "+textfmt.Count(more, "more queue"))
	}
	in.Text = "Serve has started, and raises no alarm for what was there before: " + strings.Join(lines, "; ")
	return in
}

package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// What a queue had before serve came raises no alarm. But it is often why somebody has installed serve, so it is told once.

const (
	// The report waits for a few looks, which list the dead letters and find the consumers. A broker with many queues gets longer.
	firstReportDelay    = 45 * time.Second
	maxFirstReportDelay = 5 * time.Minute

	maxReportedQueues = 5
)

// Leftovers are the messages of a queue that no alarm will mention.
type Leftovers struct {
	Backlog     int64 // for which no consumer has shown
	DeadLetters int64
	MayBeLive   int64 // are in a queue of which only the name suggests failures, and not among DeadLetters
	Unasked     bool  // its broker has not been asked about it yet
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

// NoteFirstLook is for the first look of a store at which a broker has answered.
func (l *List) NoteFirstLook(now time.Time) {
	if l.FirstLookAt.IsZero() {
		l.FirstLookAt = now
	}
}

// reportLeftovers gives each team one report, unless its queues have none.
func (o observer) reportLeftovers(s Survey, verdicts []Verdict) {
	l := o.list
	age := o.now.Sub(l.FirstLookAt)
	if l.FirstLookAt.IsZero() || l.Reported || age < firstReportDelay || age < maxFirstReportDelay && !isComplete(s, verdicts) {
		return
	}
	l.Reported = true
	onlyWatched := map[string]bool{}
	for _, listing := range s.Listings {
		onlyWatched[listing.Broker] = listing.OnlyWatched
	}
	byTeam := map[string][]Verdict{}
	for _, v := range verdicts {
		if !onlyWatched[v.Broker] { // their groups are announced, or the queue that the store does not take
			v.Leftovers.DeadLetters = 0
			v.Leftovers.MayBeLive = 0
		}
		if team := o.teamOf(v.Source); !v.Unwatched && v.Leftovers.describe() != "" {
			byTeam[team] = append(byTeam[team], v)
		}
	}
	for team, own := range byTeam {
		in := leftoverReport(own)
		in.Team = team
		in.Owner = team
		l.Raise(Found+"/"+team, Found+"/"+team, in, o.now)
	}
}

func isComplete(s Survey, verdicts []Verdict) bool {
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

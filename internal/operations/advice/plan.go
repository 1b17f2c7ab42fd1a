package advice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A plan is a replay or discard that the failure store carries out. This file has the words for its state, and the
// advice for messages that a plan already has.

// StateName returns the words that people read for the state of a stored message, or for its result in a plan. The
// state "waiting" is shown as "failed", because people would take it for a queue's backlog.
func StateName(name string) string {
	if name == string(failures.Waiting) {
		return "failed"
	}
	return strings.ReplaceAll(name, "_", " ")
}

// StageName is the one word for the stage of a plan, in lists, pages and commands.
func StageName(p failures.Plan) string {
	switch {
	case p.Waits(): // it will go on by itself, after an interval or a release
		return "scheduled"
	case p.Kind == failures.Discard && p.Fates[failures.Waiting] > 0:
		return "undone"
	case p.Stage != failures.Finished:
		return string(p.Stage)
	case p.Awaited() > 0 && !p.Quiet: // some sent messages have no result yet, and may still fail
		return "sent"
	}
	return "finished"
}

// RetryTerms describes when and for how long a plan tries its messages again. It is empty if the plan does not retry,
// or has ended.
func RetryTerms(p *failures.Plan) string {
	r := p.Retry
	if r == nil || p.Stage.Final() {
		return ""
	}
	when := "after each release"
	if !r.AfterRelease {
		when = "at intervals that grow from " + FormatDuration(r.Interval)
	}
	text := fmt.Sprintf("%s, until %s UTC; each message at most %s", when, r.Until.UTC().Format("2 Jan 15:04"), textfmt.Count(r.Tries, "time"))
	if r.TakesNewer {
		text += "; later failures join it"
	}
	return text
}

// StagePhrase describes the stage of an open plan, as in "is paused". It is empty for a final stage.
func StagePhrase(p *failures.Plan) string {
	if p.PausedForRelease() {
		return "is scheduled for a release"
	}
	if p.Waits() {
		return "keeps trying"
	}
	return stagePhrases[p.Stage]
}

var stagePhrases = map[failures.Stage]string{
	failures.Choosing: "is being made", failures.Ready: "is ready to start", failures.Asked: "needs approval", failures.Trying: "is on trial",
	failures.Running: "is running", failures.Paused: "is paused", failures.Stopped: "has stopped by itself",
}

// ForPlan returns the advice for messages that an open plan has.
func ForPlan(p *failures.Plan) Advice {
	return Advice{Do: fmt.Sprintf("Plan %d %s", p.ID, StagePhrase(p)), Because: fmt.Sprintf("%s made it: “%s”.", p.Author, p.Why), Plan: p.ID}
}

// planCovers reports whether a plan may still have at least half of a group's messages.
func planCovers(p *failures.Plan, g *failures.Group) bool {
	resendsOthers := len(p.Again()) > 0 // Again lists states of messages that were replayed or returned before
	if !sharesQueue(p, g) || p.Stage.Final() || resendsOthers {
		return false
	}
	leftAtMost := min(p.Groups[g.ID], p.ToGo()) // Groups counts all its messages, also those that it has reached
	return 2*leftAtMost >= g.Count              // at least half
}

// sharesQueue reports whether a plan has messages from one of the group's queues. A plan records its source queues
// without their broker, so for a replay the broker of a target must match.
func sharesQueue(p *failures.Plan, g *failures.Group) bool {
	for source := range g.Spans {
		isOnBroker := func(t failures.Target) bool { return t.Broker == source.Broker }
		brokerMayMatch := p.Kind == failures.Discard || slices.ContainsFunc(p.Targets, isOnBroker)
		if p.Sources[source.Queue] && brokerMayMatch {
			return true
		}
	}
	return false
}

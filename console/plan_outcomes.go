package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// This section words what has become of the messages of a plan. A replay sends a copy of each message. Its consumer may
// then report whether the copy has worked, which the pages call news.

// planOutcome counts the messages of a plan that have ended in one way.
type planOutcome struct {
	Name    string `json:"name"`
	Count   int64  `json:"count"`
	Meaning string `json:"meaning"`
	Tone    string `json:"-"` // its colour in the plan's bar: good, warn, bad or dim; empty for the part that is not done
}

// planOutcomes divides a plan's messages by what has become of them. p.Fates counts those that the plan has dealt with,
// by their present state. Outcomes without messages are left out.
func planOutcomes(p *failures.Plan) []planOutcome {
	rest := planOutcome{"to go", p.ToGo(), "oldest first", ""}
	if p.Stage.Final() {
		rest.Name = "not reached"
		rest.Meaning = "they stay failed"
	}
	return slices.DeleteFunc([]planOutcome{
		{"done", p.Fates[failures.Done], "a consumer has processed it, or has dropped it on purpose", "good"},
		{"failed again", p.Fates[failures.FailedAgain], "it is back in the store, as a new message", "bad"},
		{"retrying", p.Fates[failures.Retrying], "it failed again, and its consumer will retry it", "warn"},
		{"no news yet", p.Fates[failures.Sent], "the broker has it", "dim"},
		{"no news", p.Fates[failures.NoNews], "nobody has reported on it; only Holdfast's consumers report a success", "dim"},
		{"discarded", p.Fates[failures.Discarded], "it stays in the store until retention removes it", "dim"},
		{"answered", p.Fates[failures.Answered], "the caller got a reply", "good"},
		{"returned", p.Fates[failures.Returned], "it is back in the queue from which the store took it", "dim"},
		{"undone", p.Fates[failures.Waiting], "it is back among the failed", "dim"},
		{"back by itself", p.Held.Gone, "it had left its hold when the plan came to it", "dim"},
		{"still held", p.Held.Left, "a scheduled plan leaves it to its consumer", "dim"},
		{"not sent", countSkipped(p), "no copy has arrived; the list below says why", "warn"},
		{"in doubt", p.InDoubt, "nobody knows whether its copy has arrived", "warn"},
		{"sent without a confirm", p.Unconfirmed, "its copy may have arrived", "warn"},
		rest,
	}, func(o planOutcome) bool { return o.Count == 0 })
}

func countSkipped(p *failures.Plan) (all int64) {
	for _, n := range p.Skipped {
		all += n
	}
	return all
}

// Headline says in one sentence how far the plan is, or what it has done.
func (page planPage) Headline() string {
	p := page.Plan
	name := capitalize(fmt.Sprintf("%s of %s", p.Kind, textfmt.Amount(p.Total, "message")))
	switch {
	case p.Stage == failures.Ready:
		return name + " is ready"
	case !p.Stage.Active() && !p.Stage.Final(): // such as paused, or waiting for an approval
		return name + " " + advice.StagePhrase(p)
	case p.Fates[failures.Waiting] > 0: // they count as failed again after an undo
		return name + " was undone"
	case p.Stage == failures.Cancelled:
		return name + " was cancelled"
	case p.Kind != failures.Replay && p.Stage == failures.Finished:
		return name + " is done"
	case p.Kind != failures.Replay:
		return fmt.Sprintf("%s: %s to go", name, textfmt.Number(p.ToGo()))
	}
	return name + ": " + replayResult(p)
}

// replayResult sums up a replay. A consumer without Holdfast sends no news of a success, so silence proves little. The
// text therefore says "none failed again" only if some message is known to be done.
func replayResult(p *failures.Plan) string {
	var parts []string
	add := func(n int64, what string) {
		if n > 0 {
			parts = append(parts, textfmt.Number(n)+" "+what)
		}
	}
	done := p.Fates[failures.Done]
	silent := p.Fates[failures.Sent] + p.Fates[failures.NoNews]
	switch {
	case p.Failed() > 0:
		add(done, "done")
		add(p.Failed(), "failed again")
		add(silent, "without news")
	case done > 0:
		add(done, "done, none failed again")
	case p.Quiet: // the copies were consumed, and have not failed again in time
		add(silent, "taken without a new failure")
	case p.Awaited() > 0: // some copies have no final result yet
		add(silent, "sent, no news yet")
	default:
		add(silent, "sent, no news")
	}
	add(p.Held.Gone, "back by themselves")
	add(p.Held.Left, "still held")
	add(countSkipped(p), "not sent")
	add(p.InDoubt, "in doubt")
	return cmp.Or(strings.Join(parts, ", "), textfmt.Number(p.ToGo())+" to go")
}

// rewordForTemporaryCopy replaces the explanations of a plan's outcomes that would be wrong without a failure store.
func rewordForTemporaryCopy(outcomes []planOutcome) {
	meanings := map[string]string{
		"failed again": "it is on the broker again, as a new message",
		"discarded":    "it was removed from the broker for good",
		"no news yet":  "the broker has it; only Holdfast's consumers report a success",
		"no news":      "it was not seen to fail again",
	}
	for i, o := range outcomes {
		if meaning := meanings[o.Name]; meaning != "" {
			outcomes[i].Meaning = meaning
		}
	}
}

// progressSegment is one outcome's part of a plan's progress bar. X and Width are in percent.
type progressSegment struct {
	Tone     string
	X, Width float64
}

func progressSegments(page planPage) (all []progressSegment) {
	x := 0.0
	for _, o := range page.Outcomes {
		if o.Tone == "" { // the messages that the plan has not reached leave the bar empty
			continue
		}
		width := 100 * float64(o.Count) / float64(page.Plan.Total)
		all = append(all, progressSegment{Tone: o.Tone, X: x, Width: width})
		x += width
	}
	return all
}

package advice

import (
	"fmt"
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
	case p.Waits():
		return "scheduled"
	case p.Stage != failures.Finished:
		return string(p.Stage)
	case p.Awaited() > 0 && !p.Quiet: // all copies are out, but their results are still expected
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

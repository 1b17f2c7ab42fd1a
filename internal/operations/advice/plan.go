package advice

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// StateName is what people read for the state of a message, or for its mark in a plan. Only a queue's backlog waits.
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
	case p.Awaited() > 0 && !p.Quiet:
		return "sent"
	}
	return "finished"
}

// RetryTerms says how long an open plan goes on by itself, or is empty.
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

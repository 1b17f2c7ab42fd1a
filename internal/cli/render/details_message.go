package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/triage"
)

// Opening writes what follows the title of a message: what became of it, its body, and its error if the title leaves
// some of that out. [Details.Failure] then repeats none of them.
func (v *Details) Opening(e triage.Entry, title, state string, show triage.Detail, now time.Time) {
	v.opened = true
	if !e.FailedAt.IsZero() {
		state += " " + Age(e.FailedAt, now) + " ago"
	}
	if e.Attempt > 0 {
		state += " after " + textfmt.Count(e.Attempt, "attempt")
	}
	where := strings.TrimSpace(UnlessZero("release ", advice.KnownRelease(e.Release)) + UnlessZero(" on ", e.Host))
	parts := slices.DeleteFunc([]string{state, where, UnlessZero("group ", e.Group)}, func(part string) bool { return part == "" })
	fmt.Fprintln(v.W, Printable(truncateLongValue(strings.Join(parts, "; "))))
	about, body := describeBody(e)
	if show.Body {
		fmt.Fprint(v.W, "\n", PrintableBody(body, "  "))
	}
	if text := strings.TrimSpace(e.Error); text != "" && Printable(text) != title {
		fmt.Fprint(v.W, "\n", PrintableBody([]byte(truncateLongValue(folded(v.once("error", text)))), "  "))
	}
	fmt.Fprintln(v.W)
	v.Field("id", e.ID)
	if show.Body {
		v.Field("not decoded", e.NotDecoded)
		v.Field("body", about)
	}
}

// ErrorTitle is the escaped line of a masked error that names its cause.
func ErrorTitle(line string) string {
	if strings.HasPrefix(line, fingerprint.Unexplained) { // as a list words it
		line = fingerprint.ShortTitle(line)
	}
	return Printable(truncateLongValue(cmp.Or(line, "no error was recorded")))
}

// folded leaves out the frames of libraries if a trace is too long.
func folded(text string) string {
	if short := fingerprint.Shorten(text, maxValueBytes); !strings.HasPrefix(text, short) {
		return short
	}
	return text
}

// toldValues returns what [Details.Opening] and [Details.Failure] have written for Holdfast's own headers. A header
// may differ, if it is invalid or is left from an earlier failure.
func toldValues(e triage.Entry) map[string]any {
	return map[string]any{
		broker.HeaderID: e.ID, broker.HeaderAttempt: e.Attempt, broker.HeaderLap: e.Lap, broker.HeaderCrashes: e.Crashes, broker.HeaderReason: e.Reason,
		broker.HeaderType: e.ErrorType, broker.HeaderQueue: e.OriginQueue, broker.HeaderExchange: e.Exchange, broker.HeaderKey: e.Key,
		broker.HeaderFirstError: strings.TrimSpace(e.FirstError), broker.HeaderFailures: e.Failures, broker.HeaderHost: e.Host, broker.HeaderRelease: e.Release,
		broker.HeaderReplays: e.Replays, broker.HeaderReplayID: e.ReplayID,
	}
}

// OtherHeaders writes the headers of m as filters see them, except those whose values were written for e.
func (v *Details) OtherHeaders(m *broker.Message, e triage.Entry) {
	headers := maps.Clone(dlqformat.DecodedHeaders(m.Headers, m.Body))
	maps.DeleteFunc(headers, func(name string, value any) bool { return isTold(e, name, strings.TrimSpace(triage.Text(value))) })
	v.Headers(headers)
}

func isTold(e triage.Entry, name, text string) bool {
	if value, isOurs := toldValues(e)[name]; isOurs {
		return fmt.Sprint(value) == text
	}
	switch {
	case name == broker.HeaderVersion, name == broker.HeaderFailedAt, name == broker.HeaderFirstFailedAt:
		return e.CaptureError == "" && e.Library == "" && (e.Reason != "" || e.DeadLettered == "")
	case name == "x-death":
		return len(e.Deaths) > 0
	case strings.HasPrefix(name, "x-first-death-"), strings.HasPrefix(name, "x-last-death-"):
		return len(e.Deaths) == 1 // else they say which of several was the first
	}
	return text != "" && text != redact.Mask && (text == strings.TrimSpace(e.Error) || text == strings.TrimSpace(e.Cause))
}

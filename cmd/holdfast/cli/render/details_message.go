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

// holdfast show prints a message in three steps: Opening has what people look for first, Failure has the other facts as
// labelled fields, and OtherHeaders has the remaining headers. Each step leaves out what the earlier ones have said.

// Opening writes what follows the title of a message: what became of it, and its body. It adds the whole error, unless
// title, which the caller has printed, is all of it. state begins the first line, as "parked" does in "parked 5m ago
// after 3 attempts".
func (d *Details) Opening(e triage.Entry, title, state string, detail triage.Detail, now time.Time) {
	d.hasOpening = true
	if !e.FailedAt.IsZero() {
		state += " " + Age(e.FailedAt, now) + " ago"
	}
	if e.Attempt > 0 {
		state += " after " + textfmt.Count(e.Attempt, "attempt")
	}
	releaseAndHost := strings.TrimSpace(UnlessZero("release ", advice.KnownRelease(e.Release)) + UnlessZero(" on ", e.Host))
	parts := slices.DeleteFunc([]string{state, releaseAndHost, UnlessZero("group ", e.Group)}, func(part string) bool { return part == "" })
	fmt.Fprintln(d.W, Printable(truncateLongValue(strings.Join(parts, "; "))))
	bodySummary, body := describeBody(e)
	if detail.Body {
		fmt.Fprint(d.W, "\n", PrintableBody(body, "  "))
	}
	if text := strings.TrimSpace(e.Error); text != "" && Printable(text) != title {
		text = d.recordOrReferBack("error", text)
		fmt.Fprint(d.W, "\n", PrintableBody([]byte(truncateLongValue(foldLongTrace(text))), "  "))
	}
	fmt.Fprintln(d.W)
	d.Field("id", e.ID)
	if detail.Body {
		d.Field("not decoded", e.NotDecoded)
		d.Field("body", bodySummary)
	}
}

// ErrorTitle returns the title of a message. line is the line of its error that names the cause, with secrets already
// masked.
func ErrorTitle(line string) string {
	// A message without an error has a placeholder. Word that as a list of failed messages does.
	if strings.HasPrefix(line, fingerprint.Unexplained) {
		line = fingerprint.ShortTitle(line)
	}
	return Printable(truncateLongValue(cmp.Or(line, "no error was recorded")))
}

// foldLongTrace leaves the frames of libraries out of a stack trace that is too long. If Shorten would only cut off the
// end of text, it returns text whole: truncateLongValue cuts it later, and says that it has.
func foldLongTrace(text string) string {
	short := fingerprint.Shorten(text, maxValueBytes)
	if hasFoldedNothing := strings.HasPrefix(text, short); hasFoldedNothing {
		return text
	}
	return short
}

// writtenHeaderValues returns the values that [Details.Opening] and [Details.Failure] have written, by the name of the
// Holdfast header in which each is recorded. The header itself may have another value, if it is invalid or is left from
// an earlier failure.
func writtenHeaderValues(e triage.Entry) map[string]any {
	return map[string]any{
		broker.HeaderID: e.ID, broker.HeaderAttempt: e.Attempt, broker.HeaderLap: e.Lap, broker.HeaderCrashes: e.Crashes, broker.HeaderReason: e.Reason.InHeader(),
		broker.HeaderType: e.ErrorType, broker.HeaderQueue: e.OriginQueue, broker.HeaderExchange: e.Exchange, broker.HeaderKey: e.Key,
		broker.HeaderFirstError: strings.TrimSpace(e.FirstError), broker.HeaderFailures: e.Failures, broker.HeaderHost: e.Host, broker.HeaderRelease: e.Release,
		broker.HeaderReplays: e.Replays, broker.HeaderReplayID: e.ReplayID,
	}
}

// OtherHeaders writes the headers of m, including those that an envelope in its body carries. It leaves out the headers
// whose values [Details.Opening] and [Details.Failure] have written for e.
func (d *Details) OtherHeaders(m *broker.Message, e triage.Entry) {
	headers := maps.Clone(dlqformat.DecodedHeaders(m.Headers, m.Body))
	maps.DeleteFunc(headers, func(name string, value any) bool {
		return isAlreadyWritten(e, name, strings.TrimSpace(triage.Text(value)))
	})
	d.Headers(headers)
}

// isAlreadyWritten reports whether the fields of e have already shown the header with this name and text.
func isAlreadyWritten(e triage.Entry, name, text string) bool {
	if value, isHoldfastHeader := writtenHeaderValues(e)[name]; isHoldfastHeader {
		return fmt.Sprint(value) == text
	}
	switch {
	case name == broker.HeaderVersion, name == broker.HeaderFailedAt, name == broker.HeaderFirstFailedAt:
		// Leave these out only if they are valid and describe the latest failure. If another library or the broker has
		// given up on the message since, they are left from an earlier failure.
		deadLetteredByBroker := e.Reason == "" && e.DeadLettered != ""
		return e.CaptureError == "" && e.Library == "" && !deadLetteredByBroker
	case name == "x-death": // RabbitMQ's list of the times that it has dead-lettered the message
		return len(e.Deaths) > 0
	case strings.HasPrefix(name, "x-first-death-"), strings.HasPrefix(name, "x-last-death-"):
		return len(e.Deaths) == 1 // with several entries, these headers add which came first and last
	}
	// Another library's header may repeat the error. An empty or masked header does not count as such a repeat, even if
	// the error is empty or masked too.
	if text == "" || text == redact.Mask {
		return false
	}
	return text == strings.TrimSpace(e.Error) || text == strings.TrimSpace(e.Cause)
}

package render

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/triage"
)

// Details writes the labelled fields of one message, row or plan.
type Details struct {
	W io.Writer

	traces map[string]string // the name under which each text of several lines was written
	opened bool              // see [Details.Opening]
}

// Field writes one escaped line, unless value is empty.
func (v *Details) Field(name, value string) {
	if value != "" {
		fmt.Fprintf(v.W, "  %-12s %s\n", name, Printable(truncateLongValue(value)))
	}
}

const maxValueBytes = 16 << 10

// truncateLongValue keeps one huge text from pushing all else off the screen.
func truncateLongValue(text string) string {
	if len(text) <= maxValueBytes {
		return text
	}
	return fmt.Sprintf("%s… (%d bytes; --output json has all)", strings.ToValidUTF8(text[:maxValueBytes], ""), len(text))
}

// Lines writes a field whose text may have several lines.
func (v *Details) Lines(name, text string) {
	if text == "" {
		return
	}
	first, rest, many := strings.Cut(folded(v.once(name, text)), "\n")
	v.Field(name, strings.TrimRight(first, "\r"))
	if many {
		fmt.Fprint(v.W, PrintableBody([]byte(truncateLongValue(rest)), strings.Repeat(" ", 15)))
	}
}

// once replaces a text of several lines that was written before, as a stack trace is among the headers.
func (v *Details) once(name, text string) string {
	trace := strings.TrimSpace(text)
	if !strings.Contains(trace, "\n") {
		return text
	}
	if earlier, written := v.traces[trace]; written {
		return "(see " + earlier + " above)"
	}
	if v.traces == nil {
		v.traces = map[string]string{}
	}
	v.traces[trace] = name
	return text
}

// Time writes a timestamp and its age, unless t is zero.
func (v *Details) Time(name string, t, now time.Time) {
	if !t.IsZero() {
		v.Field(name, fmt.Sprintf("%s (%s ago)", Timestamp(t), Age(t, now)))
	}
}

// Failure writes why, when and where a message failed, and its properties.
func (v *Details) Failure(e triage.Entry, now time.Time) {
	label := libraryLabel(e)
	if v.opened {
		e = withoutOpening(e)
	}
	v.Field("group", e.Group)
	v.Field(label, e.Library)
	v.Field("task", e.Task)
	switch {
	case e.Attempt == 0: // nobody has counted
	case e.Library != "" || e.ID == "":
		v.Field("counts", fmt.Sprintf("attempt %d", e.Attempt))
	default:
		v.Field("counts", fmt.Sprintf("attempt %d, holds %d, crashes %d", e.Attempt, e.Lap, e.Crashes))
	}
	v.Time("failed", e.FailedAt, now)
	if !e.FirstFailedAt.IsZero() && !e.FirstFailedAt.Equal(e.FailedAt) {
		v.Field("first", Timestamp(e.FirstFailedAt))
	}
	v.Field("deleted by", e.DeletedBy)
	v.Field("host", e.Host)
	v.Field("release", e.Release)
	v.origin(e)
	v.Field("type", e.ErrorType)
	v.Lines("error", e.Error)
	v.Lines("cause", e.Cause)
	if e.Failures > 1 {
		v.Field("failures", fmt.Sprint(e.Failures))
		v.Lines("first error", e.FirstError)
	}
	v.Field("bad headers", e.CaptureError)
	for _, d := range e.Deaths {
		v.Field("death", fmt.Sprintf("%s from queue %q, %d times, first %s; exchange %q key %q",
			d.Reason, d.Queue, d.Count, Timestamp(d.Time), d.Exchange, strings.Join(d.Keys, ", ")))
	}
	if e.Replays > 0 {
		v.Field("replayed", fmt.Sprintf("%s, last as %s", textfmt.Count(int(e.Replays), "time"), OrDash(e.ReplayID)))
	}
	v.Field("message id", e.MessageID)
	v.Field("reply to", e.ReplyTo)
	v.Field("correlation", e.CorrelationID)
	v.Field("type", e.MessageType)
	v.Field("app", e.AppID)
	if !e.Timestamp.IsZero() {
		v.Field("published", Timestamp(e.Timestamp))
	}
}

func withoutOpening(e triage.Entry) triage.Entry {
	if e.Lap+e.Crashes == 0 {
		e.Attempt = 0
	}
	if e.FirstError == e.Error {
		e.FirstError = ""
	}
	e.Group = ""
	e.Host = ""
	e.Release = ""
	e.Error = ""
	return e
}

// libraryLabel claims a failure only if the message shows one. A task that waits for its turn has the same headers.
func libraryLabel(e triage.Entry) string {
	if e.Error != "" || e.DeadLettered == "rejected" {
		return "given up by"
	}
	return "library"
}

func (v *Details) origin(e triage.Entry) {
	text := fmt.Sprintf("exchange %q key %q", e.Exchange, e.Key)
	if e.OriginKnown {
		text += fmt.Sprintf(" queue %q", e.OriginQueue)
	}
	switch {
	case e.QueueHearsay && e.OriginKnown:
		text += " (its producer may have chosen that, even the queue)"
	case e.OriginHearsay:
		text += " (its producer may have chosen that)"
	case !e.OriginKnown:
		text += " (as it came here: nothing says where it was first published)"
	}
	v.Field("origin", text)
}

// Headers writes the headers, sorted by name.
func (v *Details) Headers(headers map[string]any) {
	if len(headers) == 0 {
		return
	}
	fmt.Fprintln(v.W, "  headers")
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		text := triage.Text(headers[name])
		fmt.Fprintf(v.W, "    %s: %s\n", Printable(truncateLongValue(name)), Printable(truncateLongValue(v.once(name, text))))
	}
}

// Body writes the size, type and content of the body, if show asks for it.
func (v *Details) Body(e triage.Entry, show triage.Detail) {
	if !show.Body {
		return
	}
	about, body := describeBody(e)
	v.Field("not decoded", e.NotDecoded)
	v.Field("body", about)
	fmt.Fprint(v.W, PrintableBody(body, "    "))
}

// describeBody returns the size and type of a body, and what to show of it.
func describeBody(e triage.Entry) (string, []byte) {
	about := []string{textfmt.Count(e.Size, "byte")}
	for _, s := range []string{e.ContentType, e.ContentEncoding} {
		if s != "" {
			about = append(about, s)
		}
	}
	if e.Envelope != "" {
		about = append(about, "in an envelope of "+e.Envelope)
	}
	if e.DecodedFrom != "" {
		about = append(about, "decoded from "+e.DecodedFrom)
		e.Body = []byte(e.Decoded)
		e.BodyText = e.Decoded
		e.BodyCut = e.DecodedCut
	}
	if e.BodyCut {
		about = append(about, fmt.Sprintf("the first %d here", len(e.Body)))
	}
	return strings.Join(about, ", "), bodyOf(e)
}

// bodyOf prefers the text, which ends on a whole character.
func bodyOf(e triage.Entry) []byte {
	if e.BodyText != "" {
		return []byte(e.BodyText)
	}
	return e.Body
}

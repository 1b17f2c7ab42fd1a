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

// Details writes the labelled fields of one item, such as a message, an outbox row or a plan for a replay.
type Details struct {
	W io.Writer

	fieldOfTrace map[string]string // for each text of several lines that was written, the name of its field
	hasOpening   bool              // [Details.Opening] was called, so later fields must not repeat it
}

// Field writes one escaped line, unless value is empty.
func (d *Details) Field(name, value string) {
	if value != "" {
		fmt.Fprintf(d.W, "  %-12s %s\n", name, Printable(truncateLongValue(value)))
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
func (d *Details) Lines(name, text string) {
	if text == "" {
		return
	}
	text = d.recordOrReferBack(name, text)
	first, rest, hasMoreLines := strings.Cut(foldLongTrace(text), "\n")
	d.Field(name, strings.TrimRight(first, "\r"))
	if hasMoreLines {
		const valueColumn = 15 // where Field puts the value
		fmt.Fprint(d.W, PrintableBody([]byte(truncateLongValue(rest)), strings.Repeat(" ", valueColumn)))
	}
}

// recordOrReferBack returns a reference to the earlier field if the same text of several lines was written before.
// Otherwise it returns text, and records it under name. A stack trace would otherwise appear twice: as the error, and
// among the headers.
func (d *Details) recordOrReferBack(name, text string) string {
	trace := strings.TrimSpace(text)
	if !strings.Contains(trace, "\n") {
		return text
	}
	if earlier, written := d.fieldOfTrace[trace]; written {
		return "(see " + earlier + " above)"
	}
	if d.fieldOfTrace == nil {
		d.fieldOfTrace = map[string]string{}
	}
	d.fieldOfTrace[trace] = name
	return text
}

// Time writes a timestamp and its age, unless t is zero.
func (d *Details) Time(name string, t, now time.Time) {
	if !t.IsZero() {
		d.Field(name, fmt.Sprintf("%s (%s ago)", Timestamp(t), Age(t, now)))
	}
}

// Failure writes why, when and where a message failed, and its properties. e describes that message.
func (d *Details) Failure(e triage.Entry, now time.Time) {
	label := libraryLabel(e) // it depends on e.Error, which withoutOpening clears
	if d.hasOpening {
		e = withoutOpening(e)
	}
	d.Field("group", e.Group)
	d.Field(label, e.Library)
	d.Field("task", e.Task)
	switch {
	case e.Attempt == 0: // the attempts are unknown, or the opening has them
	case e.Library != "" || e.ID == "": // it has not failed in Holdfast's consumer, which also counts holds and crashes
		d.Field("counts", fmt.Sprintf("attempt %d", e.Attempt))
	default: // a hold (or lap) is one wait in the hold queue, during an outage
		d.Field("counts", fmt.Sprintf("attempt %d, holds %d, crashes %d", e.Attempt, e.Lap, e.Crashes))
	}
	d.Time("failed", e.FailedAt, now)
	if !e.FirstFailedAt.IsZero() && !e.FirstFailedAt.Equal(e.FailedAt) {
		d.Field("first", Timestamp(e.FirstFailedAt))
	}
	d.Field("deleted by", e.DeletedBy)
	d.Field("host", e.Host)
	d.Field("release", e.Release)
	d.origin(e)
	d.Field("type", e.ErrorType)
	d.Lines("error", e.Error)
	d.Lines("cause", e.Cause)
	if e.Failures > 1 {
		d.Field("failures", fmt.Sprint(e.Failures))
		d.Lines("first error", e.FirstError)
	}
	d.Field("bad headers", e.CaptureError)
	for _, death := range e.Deaths {
		d.Field("death", fmt.Sprintf("%s from queue %q, %d times, first %s; exchange %q key %q",
			death.Reason, death.Queue, death.Count, Timestamp(death.Time), death.Exchange, strings.Join(death.Keys, ", ")))
	}
	if e.Replays > 0 {
		d.Field("replayed", fmt.Sprintf("%s, last as %s", textfmt.Count(int(e.Replays), "time"), OrDash(e.ReplayID)))
	}
	d.Field("message id", e.MessageID)
	d.Field("reply to", e.ReplyTo)
	d.Field("correlation", e.CorrelationID)
	d.Field("type", e.MessageType)
	d.Field("app", e.AppID)
	if !e.Timestamp.IsZero() {
		d.Field("published", Timestamp(e.Timestamp))
	}
}

// withoutOpening clears the fields of e that [Details.Opening] has written.
func withoutOpening(e triage.Entry) triage.Entry {
	if e.Lap+e.Crashes == 0 { // otherwise the line of counts stays, for the holds (Lap) and crashes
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

// libraryLabel returns the label for the other library, such as Celery, whose headers the message has. It says "given
// up by" only if the message shows a failure, because a task that has not run yet has the same headers.
func libraryLabel(e triage.Entry) string {
	if e.Error != "" || e.DeadLettered == "rejected" {
		return "given up by"
	}
	return "library"
}

// origin writes where the message was first published, and in which queue it failed. These facts may come from headers
// that a producer can forge. The Hearsay fields of e then say so, and the line gets a warning.
func (d *Details) origin(e triage.Entry) {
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
	d.Field("origin", text)
}

// Headers writes the headers, sorted by name.
func (d *Details) Headers(headers map[string]any) {
	if len(headers) == 0 {
		return
	}
	fmt.Fprintln(d.W, "  headers")
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		text := d.recordOrReferBack(name, triage.Text(headers[name]))
		fmt.Fprintf(d.W, "    %s: %s\n", Printable(truncateLongValue(name)), Printable(truncateLongValue(text)))
	}
}

// Body writes the size, type and content of the body, if detail asks for it.
func (d *Details) Body(e triage.Entry, detail triage.Detail) {
	if !detail.Body {
		return
	}
	summary, body := describeBody(e)
	d.Field("not decoded", e.NotDecoded)
	d.Field("body", summary)
	fmt.Fprint(d.W, PrintableBody(body, "    "))
}

// describeBody returns a line with the size and type of a body, and the bytes to show. For an encoded body, those are
// the decoded text.
func describeBody(e triage.Entry) (summary string, body []byte) {
	about := []string{textfmt.Count(e.Size, "byte")}
	for _, s := range []string{e.ContentType, e.ContentEncoding} {
		if s != "" {
			about = append(about, s)
		}
	}
	if e.Envelope != "" {
		about = append(about, "in an envelope of "+e.Envelope)
	}
	if e.DecodedFrom != "" { // from here on, treat the decoded text as the body; e is a copy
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

// bodyOf prefers BodyText to Body. Both may be cut off, but the text ends on a whole character.
func bodyOf(e triage.Entry) []byte {
	if e.BodyText != "" {
		return []byte(e.BodyText)
	}
	return e.Body
}

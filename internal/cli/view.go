package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

// view writes the lines of one message.
type view struct{ w io.Writer }

func (v *view) field(name, value string) {
	if value != "" {
		fmt.Fprintf(v.w, "  %-12s %s\n", name, printable(bounded(value)))
	}
}

// bounded keeps one huge text from pushing all else off the screen.
func bounded(text string) string {
	const most = 16 << 10
	if len(text) <= most {
		return text
	}
	return fmt.Sprintf("%s… (%d bytes; --output json has all)", strings.ToValidUTF8(text[:most], ""), len(text))
}

func (v *view) lines(name, text string) {
	if text == "" {
		return
	}
	first, rest, many := strings.Cut(text, "\n")
	v.field(name, strings.TrimRight(first, "\r"))
	if many {
		fmt.Fprint(v.w, printableBody([]byte(bounded(rest)), strings.Repeat(" ", 15)))
	}
}

func (v *view) when(name string, t, now time.Time) {
	if !t.IsZero() {
		v.field(name, fmt.Sprintf("%s (%s ago)", stamp(t), age(t, now)))
	}
}

func (v *view) describe(e triage.Entry, now time.Time) {
	v.field("group", e.Group)
	v.field("given up by", e.Library)
	v.field("task", e.Task)
	switch {
	case e.Attempt == 0: // nobody has counted
	case e.Library != "" || e.ID == "":
		v.field("counts", fmt.Sprintf("attempt %d", e.Attempt))
	default:
		v.field("counts", fmt.Sprintf("attempt %d, lap %d, crashes %d", e.Attempt, e.Lap, e.Crashes))
	}
	if !e.FailedAt.IsZero() {
		v.field("failed", fmt.Sprintf("%s (%s ago)", stamp(e.FailedAt), age(e.FailedAt, now)))
	}
	if !e.FirstFailedAt.IsZero() && !e.FirstFailedAt.Equal(e.FailedAt) {
		v.field("first", stamp(e.FirstFailedAt))
	}
	v.field("deleted by", e.DeletedBy)
	v.field("host", e.Host)
	v.field("release", e.Release)
	v.origin(e)
	v.field("type", e.ErrorType)
	v.lines("error", e.Error)
	v.lines("cause", e.Cause)
	if e.Failures > 1 {
		v.field("failures", fmt.Sprint(e.Failures))
		v.lines("first error", e.FirstError)
	}
	v.field("capture", e.CaptureError)
	for _, d := range e.Deaths {
		v.field("death", fmt.Sprintf("%s from queue %q, %d times, last %s; exchange %q key %q",
			d.Reason, d.Queue, d.Count, stamp(d.Time), d.Exchange, strings.Join(d.Keys, ", ")))
	}
	if e.Replays > 0 {
		v.field("replayed", fmt.Sprintf("%s, last as %s", english.Count(int(e.Replays), "time"), orDash(e.ReplayID)))
	}
	v.field("message id", e.MessageID)
	v.field("reply to", e.ReplyTo)
	v.field("correlation", e.CorrelationID)
	v.field("type", e.MessageType)
	v.field("app", e.AppID)
	if !e.Timestamp.IsZero() {
		v.field("published", stamp(e.Timestamp))
	}
}

func (v *view) origin(e triage.Entry) {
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
	v.field("origin", text)
}

func (v *view) headers(headers map[string]any) {
	if len(headers) == 0 {
		return
	}
	fmt.Fprintln(v.w, "  headers")
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		fmt.Fprintf(v.w, "    %s: %s\n", printable(bounded(name)), printable(bounded(triage.Text(headers[name]))))
	}
}

func (v *view) body(e triage.Entry, show triage.Detail) {
	if !show.Body {
		return
	}
	about := []string{english.Count(e.Size, "byte")}
	for _, s := range []string{e.ContentType, e.ContentEncoding} {
		if s != "" {
			about = append(about, s)
		}
	}
	if e.BodyCut {
		about = append(about, fmt.Sprintf("the first %d here", len(e.Body)))
	}
	v.field("body", strings.Join(about, ", "))
	fmt.Fprint(v.w, printableBody(bodyOf(e), "    "))
}

// bodyOf prefers the text, which ends on a whole character.
func bodyOf(e triage.Entry) []byte {
	if e.BodyText != "" {
		return []byte(e.BodyText)
	}
	return e.Body
}

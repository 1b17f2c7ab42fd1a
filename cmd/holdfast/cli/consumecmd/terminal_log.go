package consumecmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

var (
	// detailFields help to search a stored log. A terminal shows them only at level debug.
	detailFields = []string{"exchange", "key", "fingerprint", "duration"}

	// handlerPrefix matches what the sidecar puts before a handler's own error. Its submatch is the worker's verdict,
	// and is empty after a timeout.
	handlerPrefix = regexp.MustCompile(`^(?:\[group: .*\]\n)?(?:the worker said (\w+)|the handler was cancelled: it took longer[^:\n]*): `)

	// groupingTrailer matches the lines that Holdfast appends to a shortened error, so that it is grouped as the whole
	// one would be. They mean nothing to a reader.
	groupingTrailer = regexp.MustCompile(`(\n\[(now )?grouped .*\])+$`)
)

// terminalLog is a [slog.Handler] for a person at a terminal. It prints a short line for each event, and each new
// error's stack trace once.
type terminalLog struct {
	*terminalOutput
	options *slog.HandlerOptions
	attrs   []slog.Attr
}

// terminalOutput is shared by a log and those derived from it.
type terminalOutput struct {
	mu                  sync.Mutex
	w                   io.Writer
	known               knownErrors
	programPrintsTraces bool // the parent program prints the stack traces of its handlers, so this log does not
}

func newTerminalLog(w io.Writer, options *slog.HandlerOptions) slog.Handler {
	return terminalLog{terminalOutput: &terminalOutput{w: w}, options: options}
}

func (l terminalLog) Enabled(_ context.Context, level slog.Level) bool {
	return level >= l.options.Level.Level()
}

func (l terminalLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	l.attrs = slices.Concat(l.attrs, attrs)
	return l
}

func (l terminalLog) WithGroup(string) slog.Handler { return l }

// decideWhoPrintsTraces decides and records whether this log or the parent program prints the stack traces of the
// program's handlers.
func (l terminalLog) decideWhoPrintsTraces(programHasLog bool) (thisLogPrints bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.programPrintsTraces = programHasLog || l.options.Level.Level() > slog.LevelInfo // retries are logged at level info
	return !l.programPrintsTraces
}

// terminalEntry has the parts of a line, each of which may be empty.
type terminalEntry struct {
	queue   string
	id      string // follows the event's name: usually the message's id
	fields  string // the other attributes, each as " key=value"
	text    string // the event's explanation
	failure string // the whole error, perhaps with a stack trace
}

func (l terminalLog) Handle(_ context.Context, record slog.Record) error {
	e := l.entryOf(record)
	l.mu.Lock()
	defer l.mu.Unlock()
	summary, trace := l.describeLocked(e.queue, e.failure)
	event := strings.TrimSpace(eventWord(record.Message)+" "+e.id) + e.fields
	parts := slices.DeleteFunc([]string{e.queue, event, e.text, summary}, func(part string) bool { return part == "" })
	text := fmt.Sprintf("%s %-5s %s\n", record.Time.Format(time.TimeOnly), record.Level, render.Printable(strings.Join(parts, ": ")))
	for line := range strings.Lines(trace) {
		text += "    " + render.Printable(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")) + "\n"
	}
	_, err := io.WriteString(l.w, text)
	return err
}

// eventWord returns the name of an event for a person, in the words of Holdfast's commands. Other logs keep the event's
// kind, because people search them for it.
func eventWord(message string) string {
	kind := strings.TrimPrefix(message, "holdfast: ")
	if kind == string(holdfast.EventDelayed) {
		return "retrying"
	}
	return kind
}

// fieldWord returns the name of a field in the words of the manual. Other logs keep the field's key, because people's
// queries use it.
func fieldWord(key string) string {
	if key == "fingerprint" {
		return "group"
	}
	return key
}

func (l terminalLog) entryOf(record slog.Record) (e terminalEntry) {
	attrs := slices.Concat(l.attrs, slices.Collect(record.Attrs))
	for _, attr := range attrs {
		attr = l.options.ReplaceAttr(nil, attr)
		value := attr.Value.Resolve().String()
		switch {
		case attr.Key == "queue":
			e.queue = value
		case attr.Key == "message_id":
			e.id = quotedIfNeeded(value)
		case "holdfast: "+attr.Key == record.Message: // print "condition failing", not "condition condition=failing"
			e.id = value
		case attr.Key == "text":
			e.text = value
		case attr.Key == "error":
			e.failure = value
		case attr.Key == "capture_id":
			// Leave it out, even at level debug. It only serves to find the lines of one message in a stored log.
		case !isDetail(attr.Key, value) || l.options.Level.Level() <= slog.LevelDebug:
			e.fields += " " + fieldWord(attr.Key) + "=" + quotedIfNeeded(value)
		}
	}
	return e
}

// isDetail reports whether a terminal shows this field only at level debug.
func isDetail(key, value string) bool {
	isPlainReason := key == "reason" && value == string(holdfast.ReasonVerdict) // the handler itself has given up on the message
	return isPlainReason || slices.Contains(detailFields, key)
}

func quotedIfNeeded(value string) string {
	if value == "" || strings.ContainsAny(value, ` ="`) {
		return strconv.Quote(value)
	}
	return value
}

// describeLocked returns a one-line summary of the error text. It also returns the whole stack trace if this log should
// print that: the first time that the queue has this error, unless the program prints it or the failure is deliberate.
func (o *terminalOutput) describeLocked(queue, text string) (summary, trace string) {
	if text == "" {
		return "", ""
	}
	isNew := o.known.add(queue + "\n" + fingerprint.ID(text)) // errors with the same cause have the same fingerprint
	prefix := handlerPrefix.FindStringSubmatch(text)
	if prefix != nil {
		text = text[len(prefix[0]):]
	}
	isOneLine := !strings.Contains(text, "\n")
	switch {
	case isOneLine && isNew:
		return text, ""
	case isOneLine:
		return cutToSummaryLength(text), ""
	case !isNew:
		return summarizeTrace(text), ""
	}
	if prefix != nil { // the error is a handler's
		verdict := prefix[1]
		if o.programPrintsTraces || isDeliberate(verdict) {
			return summarizeTrace(text), ""
		}
	}
	return summarizeTrace(text), groupingTrailer.ReplaceAllString(text, "")
}

// isDeliberate reports whether a handler has chosen this verdict, such as park. Its stack trace would then show no bug.
// Any unexpected error has the verdict retry.
func isDeliberate(verdict string) bool { return verdict != "" && verdict != "retry" }

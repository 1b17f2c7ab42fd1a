package consumecmd

import (
	"context"
	"log/slog"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// textLog wraps the log of --log text, so that one bug does not fill it with copies of a stack trace. It passes each
// trace on once, and later only a one-line summary. A reader finds the first entry by the field fingerprint. At level
// debug it changes nothing.
type textLog struct {
	slog.Handler
	known *knownErrors
}

func newTextLog(inner slog.Handler) slog.Handler { return textLog{inner, &knownErrors{}} }

func (l textLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return textLog{l.Handler.WithAttrs(attrs), l.known}
}

func (l textLog) WithGroup(name string) slog.Handler {
	return textLog{l.Handler.WithGroup(name), l.known}
}

func (l textLog) Handle(ctx context.Context, record slog.Record) error {
	if l.Enabled(ctx, slog.LevelDebug) {
		return l.Handler.Handle(ctx, record)
	}
	short := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	var queue string
	for attr := range record.Attrs {
		text, _ := attr.Value.Any().(string)
		switch {
		case attr.Key == "queue":
			queue = text
		case attr.Key == "error" && strings.Contains(text, "\n"):
			isNew := l.known.add(queue + "\n" + fingerprint.ID(text))
			if !isNew {
				attr.Value = slog.StringValue(summarizeTrace(handlerPrefix.ReplaceAllString(text, "")))
			}
		}
		short.AddAttrs(attr)
	}
	return l.Handler.Handle(ctx, short)
}

package consumecmd

import (
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
)

func TestTerminalLog(t *testing.T) {
	const (
		frames = "Traceback (most recent call last):\n  File \"app.py\", line 8, in bill\n"
		shown  = "    Traceback (most recent call last):\n      File \"app.py\", line 8, in bill\n"
	)
	failed := func(kind holdfast.EventKind, text string) holdfast.Event {
		return holdfast.Event{Kind: kind, Queue: "q", MessageID: "7", CaptureID: "c", Attempt: 1, Fingerprint: "f", Err: errors.New(text)}
	}
	bug := failed(holdfast.EventDelayed, "the worker said retry: "+frames+"KeyError: 'cents'")
	long := holdfast.Event{Kind: holdfast.EventDetached, Queue: "q", Err: errors.New(strings.Repeat("ä ", 100) + "do this")}
	for name, c := range map[string]struct {
		events        []holdfast.Event
		programHasLog bool
		want          string
	}{
		"a new error has its trace once": {
			events: []holdfast.Event{bug, bug},
			want:   "INFO  q: retrying 7 attempt=1: KeyError: 'cents'\n" + shown + "    KeyError: 'cents'\nINFO  q: retrying 7 attempt=1: KeyError: 'cents'\n",
		},
		"a program's own log has the trace instead": {
			events: []holdfast.Event{bug}, programHasLog: true,
			want: "INFO  q: retrying 7 attempt=1: KeyError: 'cents'\n",
		},
		"a verdict has no trace": {
			events: []holdfast.Event{failed(holdfast.EventParked, "the worker said park: Park: unpaid\n    at f (a.js:1)\nCaused by: RangeError: no card\n    at g (a.js:2)")},
			want:   "ERROR q: parked 7 attempt=1: Park: unpaid, from RangeError: no card\n",
		},
		"a long error is whole the first time": {
			events: []holdfast.Event{long, long},
			want:   "ERROR q: detached: " + long.Err.Error() + "\nERROR q: detached: " + strings.Repeat("ä ", 79) + "ä…\n",
		},
		"a producer cannot forge a line, and no password shows": {
			events: []holdfast.Event{{Kind: holdfast.EventParked, Queue: "q", MessageID: "\x1b[2J\nx", Err: errors.New("amqp://bob:hunter2@host/\a")}},
			want:   `ERROR q: parked \x1b[2J\nx: amqp://bob:xxxxx@host/\x07` + "\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			handler := newTerminalLog(&out, &slog.HandlerOptions{Level: slog.LevelInfo, ReplaceAttr: daemon.WithoutCredentials})
			if log, _ := handler.(terminalLog); log.decideWhoPrintsTraces(c.programHasLog) == c.programHasLog {
				t.Error("exactly one log must have the trace")
			}
			for _, event := range c.events {
				holdfast.LogObserver(slog.New(handler)).Observe(event)
			}
			if got := regexp.MustCompile(`(?m)^\d\d:\d\d:\d\d `).ReplaceAllString(out.String(), ""); got != c.want {
				t.Errorf("got\n%swant\n%s", got, c.want)
			}
		})
	}
}

func TestTerminalLog_has_the_words_of_the_manual_at_level_debug(t *testing.T) {
	var out strings.Builder
	handler := newTerminalLog(&out, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: daemon.WithoutCredentials})
	holdfast.LogObserver(slog.New(handler)).Observe(holdfast.Event{
		Kind: holdfast.EventParked, Queue: "q", MessageID: "7", CaptureID: "c", Attempt: 1, Fingerprint: "5b0c", Err: errors.New("unpaid"),
	})
	if want := " q: parked 7 attempt=1 group=5b0c: unpaid\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want it to end with %q", out.String(), want)
	}
}

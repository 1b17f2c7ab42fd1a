package engine_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

func TestLogObserverLevelsAndFields(t *testing.T) {
	t.Parallel()
	tests := []struct {
		event   holdfast.Event
		want    []string
		without string
	}{
		{
			event: holdfast.Event{Kind: holdfast.EventParked, Queue: "orders", MessageID: "m-1", CaptureID: "c-1", Attempt: 5, Reason: holdfast.ReasonExhausted, Err: errors.New("declined")},
			want:  []string{"level=ERROR", `msg="holdfast: parked"`, "queue=orders", "message_id=m-1", "capture_id=c-1", "attempt=5", "reason=exhausted", "error=declined"},
		},
		{event: holdfast.Event{Kind: holdfast.EventDetached, Err: errors.New("gone")}, want: []string{"level=ERROR", "error=gone"}},
		{event: holdfast.Event{Kind: holdfast.EventDelayed, Attempt: 1}, want: []string{"level=INFO"}},
		{event: holdfast.Event{Kind: holdfast.EventDone}, want: []string{"level=DEBUG"}},
		{
			event: holdfast.Event{Kind: holdfast.EventDiscarded, MessageID: "m-2", Err: errors.New("token=hunter2")},
			want:  []string{"level=WARN", "message_id=m-2"}, without: "hunter2",
		},
		{
			event:   holdfast.Event{Kind: holdfast.EventParked, Err: errors.New(strings.Repeat("x", 300<<10))},
			without: strings.Repeat("x", 3<<10),
		},
		{
			event:   holdfast.Event{Kind: holdfast.EventParked, Origin: holdfast.Origin{Exchange: strings.Repeat("x", 300<<10)}},
			without: strings.Repeat("x", 300),
		},
	}
	for _, tt := range tests {
		var out bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
		holdfast.LogObserver(logger).Observe(tt.event)
		for _, want := range tt.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the line lacks %s: %s", want, out.String())
			}
		}
		if tt.without != "" && strings.Contains(out.String(), tt.without) {
			t.Errorf("the line has what it must not have: %.300s", out.String())
		}
	}
}

// TestFingerprint_is_that_of_the_parked_message takes the id out of the event and looks for
// it with what the message has, also where the text was cut.
func TestFingerprint_is_that_of_the_parked_message(t *testing.T) {
	t.Parallel()
	texts := []string{
		"order 7: the bank said no",
		"a\xffb " + strings.Repeat("é", 2<<10),
		strings.Repeat("a frame\n", 2<<10) + "Error: the last words",
		"Traceback (most recent call last):\n" + strings.Repeat("  File \"x.py\", line 5, in f\n", 200) + "KeyError: 'vat'",
	}
	fail := func(_ context.Context, m *holdfast.Message) error {
		return holdfast.Park(errors.New(texts[len(m.Body)]))
	}
	withConsumer(t, holdfast.ConsumerConfig{Handler: fail}, func(tr *fixture) {
		for i := range texts {
			tr.publish(strings.Repeat("x", i))
		}
		told := map[string]string{}
		for _, e := range tr.events {
			if e.Kind == holdfast.EventParked {
				told[e.CaptureID] = e.Fingerprint
			}
		}
		for _, m := range tr.parked() {
			if got, want := broker.Fingerprint(m.Capture.Error), told[m.Capture.ID]; got != want || len(want) != 12 {
				tr.Errorf("%.30q: %s on the message, %q in the log", m.Capture.Error, got, want)
			}
		}
		if len(told) != len(texts) {
			tr.Errorf("%d events", len(told))
		}
	})
}

func TestObserversTellAllAlthoughOnePanics(t *testing.T) {
	t.Parallel()
	told := 0
	count := holdfast.ObserverFunc(func(holdfast.Event) { told++ })
	holdfast.Observers(count, nil, holdfast.ObserverFunc(func(holdfast.Event) { panic("no") }), count).Observe(holdfast.Event{})
	if told != 2 {
		t.Errorf("%d observers were told, want 2", told)
	}
}

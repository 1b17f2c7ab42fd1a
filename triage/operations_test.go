package triage_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestResume_keeps_the_capture(t *testing.T) {
	d := newFixture(t)
	held := newCapture("h1", func(c *broker.Capture) { c.Reason, c.Attempt, c.Lap = "", 2, 3 })
	d.put("orders.hold", held)
	d.put("orders.hold", newCapture("theirs", func(c *broker.Capture) { c.Reason, c.Origin.Queue = "", "bills" }))
	o, err := triage.Resume(t.Context(), d, triage.Place{Queue: "orders.hold"}, source, triage.Bounds{})
	if err != nil || o.Moved != 1 || o.Refused != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	m := d.Messages(source)[0]
	if m.Capture == nil || m.Capture.Lap != 3 || m.Capture.Attempt != 2 {
		t.Errorf("capture %+v: its counts go on where they were", m.Capture)
	}
	d.want("orders.hold", "theirs")
}

func TestDiscard_removes_what_is_picked(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	d.put(parked, newCapture("v", func(c *broker.Capture) { c.Reason = broker.ReasonVerdict }))
	o, err := triage.Discard(t.Context(), d, place, triage.Bounds{
		Select: triage.Selection{Reasons: []broker.Reason{broker.ReasonVerdict}},
	})
	if err != nil || o.Moved != 1 || o.Unmatched != 2 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(parked, "p1", "p2")
}

func TestDiscard_of_nothing(t *testing.T) {
	d := newFixture(t)
	if o, err := triage.Discard(t.Context(), d, place, triage.Bounds{}); err != nil || o != (triage.Outcome{}) {
		t.Errorf("outcome %+v, %v", o, err)
	}
	_, err := triage.Discard(t.Context(), d, triage.Place{Queue: "gone"}, triage.Bounds{})
	if !errors.Is(err, broker.ErrMissing) {
		t.Errorf("a missing queue: %v", err)
	}
}

func TestExport_is_the_whole_message(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("p1"), func(m *broker.Message) {
		m.Body = []byte("\x00\xff<b>")
		m.Headers["n"] = int32(7)
		m.Headers["raw"] = []byte{1, 2}
		m.Headers["latin"] = "caf\xe9"
		m.CorrelationID = "c1"
	})
	var out bytes.Buffer
	o, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &out, false)
	if err != nil || o.Moved != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	var e triage.Entry
	if err := json.Unmarshal(out.Bytes(), &e); err != nil {
		t.Fatal(err)
	}
	if string(e.Body) != "\x00\xff<b>" || e.ID != "p1" || e.CorrelationID != "c1" || e.Position != 1 {
		t.Errorf("entry %+v", e)
	}
	for name, want := range map[string]triage.Value{
		"n": {Type: "int32", Value: 7.0}, "raw": {Type: "bytes", Value: "AQI="},
		"latin": {Type: "string+base64", Value: "Y2Fm6Q=="}, "tenant": {Type: "string", Value: "acme"},
	} {
		if e.Headers[name] != want {
			t.Errorf("header %s is %+v, want %+v", name, e.Headers[name], want)
		}
	}
	d2 := d.Messages(parked)
	if len(d2) != 1 {
		t.Error("an export without remove removed")
	}
}

func TestExport_with_remove_leaves_only_the_file(t *testing.T) {
	d := newFixture(t)
	d.fill(3)
	path := filepath.Join(t.TempDir(), "out.jsonl")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	o, err := triage.Export(t.Context(), d, place, triage.Bounds{Limit: 2}, f, true)
	if err != nil || o.Moved != 2 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil || strings.Count(string(b), "\n") != 2 {
		t.Errorf("file %q, %v", b, err)
	}
	d.want(parked, "p3")
}

// fullDisk takes n writes, and no sync at all when broken is set.
type fullDisk struct {
	left   int
	broken error
}

func (f *fullDisk) Write(p []byte) (int, error) {
	if f.left--; f.left < 0 {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}
func (f *fullDisk) Sync() error { return f.broken }

func TestExport_removes_nothing_that_is_not_on_disk(t *testing.T) {
	syncError := errors.New("sync: input/output error")
	for name, tc := range map[string]struct {
		disk io.Writer
		want error
		left []string
	}{
		"disk_full":         {&fullDisk{left: 1}, io.ErrShortWrite, []string{"p2", "p3"}},
		"sync_fails":        {&fullDisk{left: 9, broken: syncError}, syncError, []string{"p1", "p2", "p3"}},
		"cannot_be_durable": {io.Discard, triage.ErrNotDurable, []string{"p1", "p2", "p3"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.fill(3)
			_, err := triage.Export(t.Context(), d, place, triage.Bounds{}, tc.disk, true)
			if !errors.Is(err, tc.want) {
				t.Errorf("error %v, want %v", err, tc.want)
			}
			d.want(parked, tc.left...)
		})
	}
}

// stoppingDisk stops the export while a line is being synced, where an export spends most of its time.
type stoppingDisk struct {
	bytes.Buffer
	stop func()
}

func (s *stoppingDisk) Sync() error {
	s.stop()
	return nil
}

func TestExport_that_is_stopped_removes_what_it_has_written(t *testing.T) {
	for name, rate := range map[string]float64{"at_full_speed": 0, "with_a_rate": 1} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.fill(3)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			disk := &stoppingDisk{stop: stop}
			o, err := triage.Export(ctx, d, place, triage.Bounds{Rate: rate}, disk, true)
			if lines := strings.Count(disk.String(), "\n"); !errors.Is(err, context.Canceled) || o.Moved != 1 || lines != 1 {
				t.Errorf("%d lines, outcome %+v, %v", lines, o, err)
			}
			d.want(parked, "p2", "p3")
		})
	}
}

func TestFind(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("abcdefgh-1"))
	d.put(parked, newCapture("abcdefgh-2"), func(m *broker.Message) { m.ID = "order-7" })
	d.put(parked, newCapture("abcdefgh-2"), func(m *broker.Message) { m.ID = "order-7" }) // a crash's duplicate
	d.put(parked, noCapture, func(m *broker.Message) { m.ID = "twice" })
	d.put(parked, noCapture, func(m *broker.Message) { m.ID = "twice" })
	for ref, want := range map[string]int{"abcdefgh-1": 0, "abcdefgh-2": 1, "order-7": 1, "#1": 0, "#4": 3} {
		m, err := triage.Find(t.Context(), d, place, ref)
		if err != nil || m.Position != want {
			t.Errorf("%s: %v, %v; want position %d", ref, m, err, want)
		}
	}
	for ref, want := range map[string]string{
		"abcdefgh": "fits 2 messages", "twice": "fits 2 messages", "abc": "no such message",
		"#9": "no such message", "#0": "not a position", "#x": "not a position", "": "empty id",
	} {
		if _, err := triage.Find(t.Context(), d, place, ref); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", ref, err, want)
		}
	}
	if n := len(d.Messages(parked)); n != 5 {
		t.Errorf("%d left of 5: looking moved something", n)
	}
}

func TestAnswer(t *testing.T) {
	sure := func(*broker.Stored) error { return nil }
	d := newFixture(t)
	d.DeclareQueue("caller")
	request := func(m *broker.Message) { m.ReplyTo, m.CorrelationID = "caller", "c-1" }
	d.put(parked, newCapture("earlier-1"), request)
	d.put(parked, newCapture("request-1"), request)
	d.put(parked, newCapture("event-1"))
	d.put(parked, newCapture("orphan-1"), func(m *broker.Message) { m.ReplyTo, m.CorrelationID = "gone", "c-2" })
	reply := &broker.Reply{Body: []byte("42")}

	m, err := triage.Answer(t.Context(), d, place, "request-1", reply, sure)
	if err != nil || m.Message.CorrelationID != "c-1" {
		t.Fatalf("%v, %v", m, err)
	}
	got := d.Messages("caller")
	if len(got) != 1 || string(got[0].Message.Body) != "42" || got[0].Message.CorrelationID != "c-1" {
		t.Errorf("the caller got %+v", got)
	}
	for ref, want := range map[string]error{
		"request-1": triage.ErrNotFound, "event-1": triage.ErrNoReplyAddress, "orphan-1": triage.ErrCallerGone,
	} {
		if _, err := triage.Answer(t.Context(), d, place, ref, reply, sure); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", ref, err, want)
		}
	}
	d.want(parked, "earlier-1", "event-1", "orphan-1")
}

// TestEntry_of_a_time_that_JSON_has_no_form_for: a producer gave milliseconds for
// seconds.
func TestEntry_of_a_time_that_JSON_has_no_form_for(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("p1"), func(m *broker.Message) { m.Timestamp = time.Unix(time.Now().UnixMilli(), 0) })
	stored := d.Messages(parked)[0]
	if _, err := json.Marshal(triage.NewEntry(&stored, triage.Detail{})); err != nil {
		t.Error(err)
	}
}

// TestAnIDOfTwoMessages: a producer can give his message the capture id of somebody else's failure.
func TestAnIDOfTwoMessages(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("one"))
	d.put(parked, newCapture("one")) // a copy that a crash has left
	d.put(parked, newCapture("one"), func(m *broker.Message) { m.Type = "another" })
	var ambiguous *triage.AmbiguousError
	if _, err := triage.Find(t.Context(), d, place, "one"); !errors.As(err, &ambiguous) || len(ambiguous.Fits) != 2 {
		t.Errorf("found: %v", err)
	}
	outcome, err := triage.Discard(t.Context(), d, place, triage.Bounds{Select: triage.Selection{IDs: []string{"one"}}})
	if err != nil || outcome.Moved != 2 || outcome.Refused != 1 {
		t.Errorf("%+v, %v", outcome, err)
	}
	outcome, err = triage.Discard(t.Context(), d, place, triage.Bounds{Select: triage.Selection{IDs: []string{"#1"}}})
	if err != nil || outcome.Moved != 1 {
		t.Errorf("by its place: %+v, %v", outcome, err)
	}
}

// TestDiscard_of_counted_messages_that_have_equals: as many as were counted.
func TestDiscard_of_counted_messages_that_have_equals(t *testing.T) {
	d := newFixture(t)
	for range 3 {
		d.put(parked, noCapture)
	}
	counted := triage.Counted{}
	counted.Add(&d.Messages(parked)[0])
	if done, err := triage.Discard(t.Context(), d, place, triage.Bounds{Counted: counted}); err != nil || done.Moved != 1 {
		t.Errorf("%+v, %v", done, err)
	}
}

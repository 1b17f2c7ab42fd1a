package jetstream

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

func newCapture(text string) *broker.Capture {
	now := time.Now().UTC()
	return &broker.Capture{
		ID: "capture-1", Attempt: 2, Error: text, Cause: text, Origin: broker.Origin{Exchange: "ORDERS", Key: "orders.in", Queue: "ORDERS/billing"},
		FirstFailedAt: now, FailedAt: now, Host: "here",
	}
}

// TestCopiesOfAnySizeCanBeSent: whatever a message has used of what a server takes, its copy can be
// sent, and its parts are the whole.
func TestCopiesOfAnySizeCanBeSent(t *testing.T) {
	t.Parallel()
	const limit = 8 << 10
	n, src, send := names{"ns"}, source{"ORDERS", "billing"}, wire(t)
	for _, text := range []string{
		strings.Repeat("x", 3000), strings.Repeat("漢字 ", 700), strings.Repeat("%\n", 900), strings.Repeat("\x00", 2500), "short", "",
		strings.Repeat("end ", 800), strings.Repeat("\xff", 3000),
	} {
		for size := 0; size <= limit; size += 97 {
			body := bytes.Repeat([]byte("b"), size)
			m := copyWithCapture("s", nats.Header{"own": {"1"}}, body, newCapture(text))
			setDedupID(m, "ns-work", "id")
			list := n.splitIntoParts(m, src, "ns-work", limit)
			var whole []byte
			for _, l := range list {
				if total := headersSize(l.Header) + len(l.Data); total > limit || l.Header[headerExpectStream] == nil {
					t.Fatalf("a message has %d bytes and the headers %v", total, l.Header)
				}
				whole = append(whole, l.Data...)
			}
			last := list[len(list)-1]
			if last.Subject != "s" || last.Header[headerNatsID][0] != copyIDPrefix+"id" {
				t.Fatalf("the last message is %+v", last)
			}
			header := m.Header
			if len(list) > 1 {
				head := len(whole) - size
				var err error
				if header, err = nats.DecodeHeadersMsg(whole[:head]); err != nil {
					t.Fatal(err)
				}
				whole = whole[head:]
			}
			if !bytes.Equal(whole, body) {
				t.Fatalf("of %d bytes %d are left", size, len(whole))
			}
			wantTexts(t, send(t, header), text)
		}
	}
}

func wantTexts(t *testing.T, h nats.Header, whole string) {
	t.Helper()
	c, err := readCapture(h, "ORDERS/billing")
	if err != nil || c == nil || c.ID != "capture-1" || c.Attempt != 2 || c.Host != "here" || firstValue(h, "own") != "1" {
		t.Fatalf("the capture is %+v, %v", c, err)
	}
	for _, got := range []string{c.Error, c.Cause} {
		// The wire trims a space that a cut has left at the end.
		if !strings.HasPrefix(whole, got) || utf8.ValidString(whole) && !utf8.ValidString(got) || len(got) > maxText {
			t.Fatalf("of %.20q is left %q", whole, got)
		}
	}
}

// TestCopiesWithManyHeaders: JetStream takes no more than 64 KiB of them.
func TestCopiesWithManyHeaders(t *testing.T) {
	t.Parallel()
	for size := 55_000; size < 66_000; size += 10 {
		m := copyWithCapture("s", nats.Header{"own": {strings.Repeat("x", size)}}, nil, newCapture(strings.Repeat("y", 2000)))
		list := names{"ns"}.splitIntoParts(m, source{"ORDERS", "billing"}, "ns-parked", 1<<20)
		for _, l := range list {
			if got := headersSize(l.Header); got > maxHeaders-sizeMargin {
				t.Fatalf("a message has %d bytes of headers", got)
			}
		}
		if one := len(list) == 1; one != fitsOneMessage(m, 1<<20) {
			t.Fatalf("%d bytes go in %d messages", size, len(list))
		}
	}
}

// TestCopyWithCaptureReplacesTheOldOne: nothing of an earlier one is left.
func TestCopyWithCaptureReplacesTheOldOne(t *testing.T) {
	t.Parallel()
	h := nats.Header{"own": {"1"}, headerNatsID: {"17"}, headerTTL: {"1h"}, headerCorrelationID: {"c"}, headerScheduler: {"x"}, headerStream: {"S"}}
	old := newCapture("old")
	old.Reason, old.Token, old.Wait = broker.ReasonVerdict, "token", time.Minute
	first := copyWithCapture("s", h, nil, old)
	setDedupID(first, "there", "id")
	second := copyWithCapture("s", first.Header, nil, newCapture(""))
	var left []string
	for name := range second.Header {
		if !broker.CaptureField(name) {
			left = append(left, name)
		}
	}
	slices.Sort(left)
	if want := []string{"Correlation-Id", "Message-Id", "own", broker.HeaderExpiration}; !slices.Equal(left, want) {
		t.Errorf("%q are left, want %q", left, want)
	}
	for _, name := range []string{broker.HeaderReason, broker.HeaderToken, broker.HeaderError, broker.HeaderWait} {
		if v, ok := second.Header[name]; ok {
			t.Errorf("%s is left: %q", name, v)
		}
	}
	if id := second.Header[headerMessageID]; !slices.Equal(id, []string{"17"}) {
		t.Errorf("the producer's id is %q", id)
	}
}

func TestAFreshCopyDropsFailureHeaders(t *testing.T) {
	t.Parallel()
	m := copyWithCapture("s", nats.Header{"own": {"1"}, "rejectionReason": {"x"}}, nil, newCapture("e"))
	if got := slices.Collect(maps.Keys(copyHeaders(m.Header, exceptFailureHeaders(new(broker.Message))))); !slices.Equal(got, []string{"own"}) {
		t.Errorf("left: %q", got)
	}
}

func TestScheduled(t *testing.T) {
	t.Parallel()
	m := &nats.Msg{Header: nats.Header{}}
	setSchedule(m, "ns.back.S.c", time.Date(2026, 5, 4, 3, 2, 1, 987654321, time.FixedZone("", 3600)))
	if got := firstValue(m.Header, headerSchedule); got != "@at 2026-05-04T02:02:01.987654321Z" {
		t.Errorf("it is moved %q", got)
	}
	if got := firstValue(m.Header, headerScheduleTarget); got != "ns.back.S.c" {
		t.Errorf("to %q", got)
	}
}

// An import reads a header with several values as a list.
func TestEncodeHeaders_writes_a_list_as_several_values(t *testing.T) {
	t.Parallel()
	h := encodeHeaders(&broker.Message{Headers: map[string]any{"tags": []any{"a", "100%"}}})
	if !slices.Equal(h["tags"], []string{"a", "100%"}) {
		t.Errorf("values %q", h["tags"])
	}
}

// A subject can be longer than the limit on a failure header. If it were cut, a replay to the origin would go somewhere
// else.
func TestCopiesKeepALongSubject(t *testing.T) {
	t.Parallel()
	c := newCapture("failed")
	c.Origin.Key = "orders." + strings.Repeat("k", 4000)
	got, err := readCapture(copyWithCapture("s", nil, nil, c).Header, c.Origin.Queue)
	if err != nil {
		t.Fatal(err)
	}
	if got.Origin != c.Origin {
		t.Errorf("of a subject of %d bytes %d are left", len(c.Origin.Key), len(got.Origin.Key))
	}
}

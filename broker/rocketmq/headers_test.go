package rocketmq

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestProperties_survive_the_wire(t *testing.T) {
	p := properties{"a": "1", "empty": "", "text": "naïve – 漢字 – 🎈", "KEYS": "x y"}
	text := p.encode()
	if len(text) != p.size() {
		t.Errorf("%d bytes, not %d", len(text), p.size())
	}
	if got := readProperties(text); !maps.Equal(got, p) {
		t.Errorf("%v", got)
	}
	p.set("bad", "a\x01b\x02c\xff")
	if got := readProperties(p.encode())["bad"]; got != "a\ufffdb\ufffdc\ufffd" {
		t.Errorf("%q", got)
	}
}

// TestCopies_carry_no_count_of_another_delivery: a message that was received says how it was timed, counted and popped,
// and each of these would be trusted of the copy.
func TestCopies_carry_no_count_of_another_delivery(t *testing.T) {
	m := &record{properties: properties{
		"own": "kept", "KEYS": "k", "TAGS": "tag", "UNIQ_KEY": "id", "POP_CK": "0 1 2 3 0 b 0 0", "1ST_POP_TIME": "1",
		"DELAY": "3", "TIMER_DELIVER_MS": "1", "TIMER_ROLL_TIMES": "2", "REAL_TOPIC": "t", "RECONSUME_TIME": "4",
		"MAX_RECONSUME_TIMES": "5", "TRAN_MSG": "true", "HOLDFAST_HELD": "1", "RETRY_TOPIC": "t", "INNER_NUM": "2",
		broker.HeaderVersion: "1", broker.HeaderID: "stale", broker.HeaderAttempt: "9", broker.HeaderError: "stale",
	}, body: []byte("b"), sysFlag: flagCompressed | flagBornV6 | compressionZSTD, born: 7}
	c := &broker.Capture{ID: "fresh", Attempt: 2, Origin: broker.Origin{Queue: "T/g"}, FailedAt: time.Unix(1, 0)}
	out, free := copyWithCapture(m, c)
	if free < 0 {
		t.Fatal(free)
	}
	for name, want := range map[string]string{
		"own": "kept", "KEYS": "k", "TAGS": "tag", "UNIQ_KEY": "id", broker.HeaderID: "fresh", broker.HeaderAttempt: "2",
	} {
		if got := out.properties[name]; got != want {
			t.Errorf("%s is %q, not %q", name, got, want)
		}
	}
	for name := range out.properties {
		if isTransient(name) || strings.HasPrefix(name, ownPrefix) || name == broker.HeaderError {
			t.Errorf("%s came along", name)
		}
	}
	if out.sysFlag != flagCompressed|compressionZSTD || out.born != 7 || string(out.body) != "b" {
		t.Errorf("%+v", out)
	}
	got, err := out.properties.readCapture("T/g")
	if err != nil || got.ID != "fresh" || got.Attempt != 2 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestCaptured_cuts_its_texts_and_nothing_else(t *testing.T) {
	long := strings.Repeat("ä", 4<<10)
	c := &broker.Capture{ID: "i", Attempt: 1, Error: long, Cause: long, Origin: broker.Origin{Queue: "T/g"}}
	for _, size := range []int{0, maxHeaders, maxProperties - sizeMargin - 400} {
		m := &record{properties: properties{"big": strings.Repeat("x", size)}}
		out, free := copyWithCapture(m, c)
		if free < 0 {
			t.Fatalf("%d: %d bytes are free", size, free)
		}
		if n := out.properties.size(); n > maxProperties-sizeMargin || len(out.properties["big"]) != size {
			t.Errorf("%d: %d bytes of properties, %d of them the message's", size, n, len(out.properties["big"]))
		}
		if text := out.properties[broker.HeaderError]; len(text) > maxText || !strings.HasPrefix(long, text) {
			t.Errorf("%d: an error text of %d bytes", size, len(text))
		}
	}
}

// Any accepted message can be parked, however much of the room its own properties take.
func TestParked_leaves_out_the_largest_properties_where_it_must(t *testing.T) {
	c := &broker.Capture{ID: "i", Attempt: 1, Reason: broker.ReasonVerdict, Origin: broker.Origin{Queue: "T/g"}}
	m := &record{body: []byte("b"), properties: properties{"small": "kept", "big": strings.Repeat("x", maxProperties-100)}}
	out, left := copyForParking(m, c)
	if len(left) != 1 || left[0] != "big" || out.properties[propertyLeftOut] != "big" || out.properties["small"] != "kept" {
		t.Errorf("%q are left out, and %q are named", left, out.properties[propertyLeftOut])
	}
	if got, err := out.properties.readCapture("T/g"); err != nil || got.Reason != broker.ReasonVerdict || out.properties.size() > maxProperties-sizeMargin {
		t.Errorf("%+v, %v, with %d bytes", got, err, out.properties.size())
	}
	if _, left := copyForParking(&record{properties: properties{"small": "kept"}}, c); len(left) > 0 {
		t.Errorf("%q are left out for nothing", left)
	}
}

// A broker keeps the byte 1 in a value, and its replacement takes three bytes. Unreadable failure headers start the
// laps anew.
func TestCopies_keep_their_laps_whatever_the_key(t *testing.T) {
	from := source{"T", "g"}
	for _, name := range []string{propertyTags, propertyKey} {
		m := &record{properties: readProperties(name + "\x01" + strings.Repeat("k\x01", 1100) + "\x02")}
		out, free := copyWithCapture(m, &broker.Capture{ID: "id", Attempt: 1, Lap: 2, Origin: m.origin(from)})
		if c, err := readProperties(out.properties.encode()).readCapture(from.String()); free < 0 || err != nil || c.Lap != 2 {
			t.Errorf("%s: %d bytes are free, the capture is %+v, %v", name, free, c, err)
		}
	}
}

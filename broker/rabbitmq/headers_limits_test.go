package rabbitmq

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

func fullCapture() *broker.Capture {
	long := strings.Repeat("ö", 300<<10)
	return &broker.Capture{
		ID: "id", Attempt: 2, Reason: broker.ReasonExhausted, Error: long, Cause: long, FirstError: long, Failures: 3, Wait: time.Hour, ErrorSHA256: strings.Repeat("a", 64),
		Origin: broker.Origin{Exchange: strings.Repeat("e", 255), Key: strings.Repeat("k", 255), Queue: strings.Repeat("q", 255)},
		Host:   long, Token: strings.Repeat("t", 255),
	}
}

func messageWithHeaders(headers amqp.Table) *rawMessage {
	l := &rawMessage{}
	l.read(&amqp.Delivery{Headers: headers}, "q")
	return l
}

// TestCopyFitsTheHeaderLimit tries headers of every size around the limits.
func TestCopyFitsTheHeaderLimit(t *testing.T) {
	t.Parallel()
	for size := 0; size < 131_000; size += 997 {
		l := messageWithHeaders(amqp.Table{"big": strings.Repeat("é", size/2), "small": int64(1)})
		hop, weight, fits := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), fullCapture(), transitHeaderLimit, "")
		if !oversize(l.copiedHeaderSize()) && !fits {
			t.Errorf("%d bytes: not oversize, and does not fit a hop", size)
		}
		if total := wire.TableSize(hop.Headers) + seqHeaderSize; fits && (total > transitHeaderLimit || total != weight) {
			t.Errorf("%d bytes: a hop of %d", size, wire.TableSize(hop.Headers))
		}
		rest, weight, fits := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), fullCapture(), finalHeaderLimit, "")
		if total := wire.TableSize(rest.Headers) + seqHeaderSize; !fits || total > finalHeaderLimit || total != weight {
			t.Errorf("%d bytes: %d to rest", size, total)
		}
		if e, _ := rest.Headers[broker.HeaderError].(string); e == "" || len(e) > maxErrorText || !utf8.ValidString(e) {
			t.Errorf("%d bytes: an error of %d", size, len(e))
		}
		if rest.Headers[broker.HeaderID] != "id" || rest.Headers["small"] != int64(1) {
			t.Errorf("%d bytes: lost %v", size, rest.Headers)
		}
	}
}

// longNames has headers of no value that take size bytes.
func longNames(size int) amqp.Table {
	table := amqp.Table{}
	for i := 0; wire.TableSize(table) < size-255; i++ {
		table[fmt.Sprintf("%04d%s", i, strings.Repeat("n", 240))] = ""
	}
	return table
}

// Any message that the broker accepted can be parked. Headers that cannot be truncated are dropped,
// and named or counted.
func TestParkedCopyAlwaysFits(t *testing.T) {
	t.Parallel()
	for name, headers := range map[string]amqp.Table{
		"names":          longNames(130_000),
		"short names":    shortNames(130_000),
		"many names":     shortNames(8190 * wire.EntrySize("h00000", nil)),
		"a deep one":     {"deep": nested(31, strings.Repeat("x", 125_000))},
		"forged capture": {broker.HeaderPrefix + "other": strings.Repeat("x", 125_000)},
	} {
		l := messageWithHeaders(headers)
		m, size, fits := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), fullCapture(), finalHeaderLimit, "")
		if total := wire.TableSize(m.Headers) + seqHeaderSize; !fits || total > finalHeaderLimit || total != size || len(m.Headers) > maxHeaderCount+captureFields {
			t.Errorf("%s: %d bytes in %d headers, %v", name, total, len(m.Headers), fits)
		}
		for _, text := range []string{broker.HeaderError, broker.HeaderFirstError, broker.HeaderCause} {
			if s, _ := m.Headers[text].(string); len(s) < minErrorText-1 {
				t.Errorf("%s: %s has %d bytes", name, text, len(s))
			}
		}
		cut, _ := m.Headers[headerCut].([]any)
		if len(cut) == 0 || wire.FieldSize(cut) > maxCutList+64 {
			t.Errorf("%s: what was lost takes %d bytes: %.300v", name, wire.FieldSize(cut), cut)
		}
	}
}

func shortNames(size int) amqp.Table {
	table := amqp.Table{}
	for i := range size / wire.EntrySize("h00000", nil) {
		table[fmt.Sprintf("h%05d", i)] = nil
	}
	return table
}

func nested(depth int, v any) any {
	for range depth {
		v = amqp.Table{"in": v}
	}
	return v
}

func TestShrinkHeaders(t *testing.T) {
	t.Parallel()
	many := amqp.Table{}
	for i := range 8000 {
		many[fmt.Sprintf("header-%05d", i)] = int64(i)
	}
	for name, table := range map[string]amqp.Table{
		"one string":  {"a": strings.Repeat("ü", 70_000), "b": "kept"},
		"bytes":       {"a": bytes.Repeat([]byte{1}, 125_000)},
		"two":         {"a": strings.Repeat("x", 65_000), "b": strings.Repeat("y", 65_000)},
		"a table":     {"a": amqp.Table{"in": strings.Repeat("x", 125_000)}},
		"many small":  many,
		"long names":  longNames(125_000),
		"forged":      {broker.HeaderError: strings.Repeat("x", 125_000)},
		"cut before":  {headerCut: strings.Repeat("x", 125_000)},
		"many of one": {"a": strings.Repeat("x", 60_000), "b": amqp.Table{"in": strings.Repeat("x", 60_000)}, "c": strings.Repeat("z", 5_000)},
	} {
		shrinkHeaders(table, finalHeaderLimit)
		if size := wire.TableSize(table); size > finalHeaderLimit {
			t.Errorf("%s: still %d bytes", name, size)
		}
		if table[headerCut] == nil {
			t.Errorf("%s: not recorded", name)
		}
		for header, v := range table {
			if s, ok := v.(string); ok && !utf8.ValidString(s) {
				t.Errorf("%s: %s was cut inside of a character", name, header)
			}
		}
	}
	small := amqp.Table{"a": "b"}
	shrinkHeaders(small, finalHeaderLimit)
	if len(small) != 1 {
		t.Errorf("a small one was changed: %v", small)
	}
}

func TestCutText(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		s    string
		n    int
		want string
	}{{"abc", 5, "abc"}, {"abc", 2, "ab"}, {"aé", 2, "a"}, {"é", 1, ""}, {"\xff\xfe\xfd", 2, "\xff\xfe"}, {"", 0, ""}} {
		if got := broker.CutText(c.s, c.n); got != c.want {
			t.Errorf("cutText(%q, %d) = %q, want %q", c.s, c.n, got, c.want)
		}
	}
}

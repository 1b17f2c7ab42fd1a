package triage_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestImport_reverses_an_export(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	d.put(parked, noCapture, func(m *broker.Message) {
		m.ID, m.CorrelationID, m.ReplyTo, m.Type, m.AppID = "m-\xff", "\x9a\x00c", "caller", "order", "shop"
		m.Timestamp = time.Unix(1_798_223_000_123, 0) // milliseconds, as from Date.now() in Node
		m.Headers = map[string]any{"n": int32(7), "raw": []byte{0, 255}, "table": map[string]any{"a": []any{true, nil}}}
	})
	before := d.Messages(parked)
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{}); err != nil {
		t.Fatal(err)
	}
	saved := "\ufeff" + strings.ReplaceAll(file.String(), "\n", "\r\n") // by an editor on Windows
	done, err := triage.Import(t.Context(), d, strings.NewReader(saved), triage.ImportOptions{})
	if err != nil || done.Moved != 3 || done.Lines != 3 || done.Queues[parked] != 3 {
		t.Fatalf("%+v, %v", done, err)
	}
	carried := func(m *broker.Message) []any {
		return []any{m.Headers, m.Body, m.ID, m.CorrelationID, m.ReplyTo, m.Type, m.AppID, m.Timestamp.Unix()}
	}
	for i, m := range d.Messages(parked) {
		delete(m.Message.Headers, broker.HeaderImported)
		was := before[i].Message
		if !reflect.DeepEqual(carried(m.Message), carried(was)) {
			t.Errorf("message %d is\n%+v, and was\n%+v", i, m.Message, was)
		}
	}
}

// TestImport_run_again, as after a kill: nothing is there twice.
func TestImport_run_again(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	d.put(parked, noCapture)
	d.put(parked, noCapture) // equal messages without an id are two messages
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{Limit: 4}); err != nil {
		t.Fatal(err)
	}
	first, _, _ := bytes.Cut(file.Bytes(), []byte("\n"))
	for i, want := range []triage.Imported{{Lines: 1, Moved: 1}, {Lines: 4, Moved: 3, There: 1}, {Lines: 4, There: 4}} {
		text := file.Bytes()
		if i == 0 {
			text = append(bytes.Clone(first), '\n')
		}
		done, err := triage.Import(t.Context(), d, bytes.NewReader(text), triage.ImportOptions{})
		if done.Queues = nil; err != nil || !reflect.DeepEqual(done, want) {
			t.Errorf("run %d: %+v, %v; want %+v", i, done, err, want)
		}
	}
	if n := len(d.Messages(parked)); n != 4 {
		t.Errorf("%d are there", n)
	}
}

func TestImport_names_bad_lines_and_goes_on(t *testing.T) {
	d := newFixture(t)
	d.fill(1)
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	good := file.String()
	text := "{\n" + `{"type":"summary","count":1}` + "\n" + strings.Replace(good, `"size":11`, `"size":12`, 1) + "\n" +
		strings.Replace(good, `"type":"string","value":"acme"`, `"type":"int8","value":"x"`, 1) + good
	var bad []int
	for _, dry := range []bool{true, false} {
		bad = nil
		done, err := triage.Import(t.Context(), d, strings.NewReader(text), triage.ImportOptions{
			Queue: "orders.hold", DryRun: dry, Bad: func(line int, _ error) { bad = append(bad, line) },
		})
		if err != nil || done.Moved != 1 || fmt.Sprint(bad) != "[1 2 3 5]" {
			t.Errorf("%+v, bad %v, %v", done, bad, err)
		}
	}
	d.want("orders.hold", "p1")
	done, err := triage.Import(t.Context(), d, strings.NewReader(good), triage.ImportOptions{Queue: "nowhere"})
	if err != nil || done.Bad != 1 || done.Moved != 0 {
		t.Errorf("%+v, %v", done, err)
	}
}

// TestImport_of_another_librarys_dead_letter: no client can write the broker's record of it.
func TestImport_of_another_librarys_dead_letter(t *testing.T) {
	d := newFixture(t)
	line := `{"type":"message","queue":"` + parked + `","position":1,"id":"a-task","library":"celery","origin_known":true,"origin_queue":"` + source +
		`","exchange":"shop","key":"orders.created","failed_at":"2026-12-01T03:00:00Z","error":"boom","size":1,"body":"eA=="}`
	if done, err := triage.Import(t.Context(), d, strings.NewReader(line+"\n"), triage.ImportOptions{}); err != nil || done.Moved != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	m := d.Messages(parked)[0]
	if m.Capture == nil || triage.FailedAt(&m).IsZero() || m.Capture.Error != "boom" {
		t.Errorf("%+v, %+v", m.Message.Origin, m.Capture)
	}
}

// TestImport_of_messages_that_differ_in_their_headers: a producer gave them one id and one body.
func TestImport_of_messages_that_differ_in_their_headers(t *testing.T) {
	d := newFixture(t)
	for _, what := range []string{"created", "cancelled"} {
		d.put(parked, newCapture("one"), func(m *broker.Message) { m.Headers["what"] = what })
	}
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{}); err != nil || done.There != 2 {
		t.Errorf("both are there: %+v, %v", done, err)
	}
	if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{Limit: 1}); err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{}); err != nil || done.There != 1 || done.Moved != 1 {
		t.Errorf("one is there: %+v, %v", done, err)
	}
}

// TestImport_of_what_was_imported_before: it carries the mark of another line.
func TestImport_of_what_was_imported_before(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	for range 2 {
		var file bytes.Buffer
		if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
			t.Fatal(err)
		}
		if done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{}); err != nil || done.There != 2 {
			t.Errorf("%+v, %v", done, err)
		}
		if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{}); err != nil {
			t.Fatal(err)
		}
		if done, err := triage.Import(t.Context(), d, &file, triage.ImportOptions{}); err != nil || done.Moved != 2 {
			t.Errorf("%+v, %v", done, err)
		}
	}
}

// TestImport_of_several_exports of the same messages, of which one was killed and removed a part.
func TestImport_of_several_exports(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	d.put(parked, newCapture("precise", func(c *broker.Capture) { c.FailedAt = time.Unix(7, 123456789) }))
	d.put(parked, noCapture)
	d.put(parked, noCapture)
	export := func(remove int) []byte {
		var file bytes.Buffer
		if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
			t.Fatal(err)
		}
		if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{Limit: remove}); err != nil {
			t.Fatal(err)
		}
		return file.Bytes()
	}
	files := [][]byte{export(2), export(3)} // the second has them at other places
	for _, file := range [][]byte{files[0], files[0]} {
		if _, err := triage.Import(t.Context(), d, bytes.NewReader(file), triage.ImportOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	files = append(files, export(5)) // of what was imported
	for _, i := range []int{2, 0, 2} {
		if _, err := triage.Import(t.Context(), d, bytes.NewReader(files[i]), triage.ImportOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(d.Messages(parked)); n != 5 {
		t.Errorf("%d of 5 messages are there", n)
	}
	if done, err := triage.Import(t.Context(), d, bytes.NewReader(files[1]), triage.ImportOptions{}); err != nil || done.There != 1 {
		t.Errorf("the one with an exact time is known, and the equal ones may be others: %+v, %v", done, err)
	}
}

// memoryFile is a file that a test can read.
type memoryFile struct{ bytes.Buffer }

func (*memoryFile) Sync() error { return nil }

// TestImport_of_equal_messages: that one of them is there says nothing of the others.
func TestImport_of_equal_messages(t *testing.T) {
	d := newFixture(t)
	same := func(m *broker.Message) { m.Body = []byte("refresh") }
	for i := range 3 {
		d.put(parked, noCapture, same)
		d.put(parked, newCapture(fmt.Sprintf("p%d", i)), same)
	}
	var files [3]memoryFile
	for i := range files {
		if done, err := triage.Export(t.Context(), d, place, triage.Bounds{Limit: 2}, &files[i], true); err != nil || done.Moved != 2 {
			t.Fatalf("%+v, %v", done, err)
		}
		if i > 0 {
			continue
		}
		if done, err := triage.Import(t.Context(), d, bytes.NewReader(files[0].Bytes()), triage.ImportOptions{DryRun: true}); err != nil || done.Moved != 2 {
			t.Errorf("those that are left are others: %+v, %v", done, err)
		}
	}
	for range 2 {
		for i := range files {
			if _, err := triage.Import(t.Context(), d, bytes.NewReader(files[i].Bytes()), triage.ImportOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(d.Messages(parked)); n != 6 {
			t.Errorf("%d are there", n)
		}
	}
}

func TestImport_skips_one_line_for_each_equal_message_in_the_queue(t *testing.T) {
	d := newFixture(t)
	for range 3 {
		d.put(parked, noCapture, func(m *broker.Message) { m.Body = []byte("refresh") })
	}
	var file memoryFile
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Discard(t.Context(), d, place, triage.Bounds{Limit: 2}); err != nil || done.Moved != 2 {
		t.Fatalf("%+v, %v", done, err)
	}
	done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{})
	if n := len(d.Messages(parked)); err != nil || n != 3 {
		t.Errorf("%d are there: %+v, %v", n, done, err)
	}
}

// TestImport_to_the_source lets messages begin anew, as a replay does: they have no attempt left.
func TestImport_to_the_source(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("spent", func(c *broker.Capture) { c.Lap, c.Crashes = 3, 5 }))
	var file memoryFile
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, true); err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Import(t.Context(), d, &file, triage.ImportOptions{Queue: source}); err != nil || done.Moved != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	headers := d.Messages(source)[0].Message.Headers
	c, err := broker.ReadCapture(func(name string) (any, bool) { v, there := headers[name]; return v, there }, source)
	if c == nil || c.ID != "spent" || c.Attempt != 1 || c.Lap+c.Crashes != 0 || c.Reason != "" || headers["tenant"] != "acme" {
		t.Errorf("%+v, %v: %+v", c, err, headers)
	}
}

// TestImport_of_equal_dead_letters: a producer gave several triggers one id, and they failed in one second.
func TestImport_of_equal_dead_letters(t *testing.T) {
	d := newFixture(t)
	file := ""
	for i := range 3 {
		file += fmt.Sprintf(`{"type":"message","queue":%q,"position":%d,"message_id":"refresh","failed_at":"2026-12-01T03:00:00Z","removal":"r","size":1,"body":"eA=="}`+"\n", parked, i+1)
	}
	for _, want := range []int{3, 0} {
		if done, err := triage.Import(t.Context(), d, strings.NewReader(file), triage.ImportOptions{}); err != nil || done.Moved != want || done.There != 3-want {
			t.Errorf("%+v, %v", done, err)
		}
	}
}

// TestImport_of_a_dead_letter_that_two_exports_have, at another position of its queue.
func TestImport_of_a_dead_letter_that_two_exports_have(t *testing.T) {
	d := newFixture(t)
	for i, want := range []int{1, 0} {
		line := fmt.Sprintf(`{"type":"message","queue":%q,"position":%d,"message_id":"m-1","origin_known":true,"origin_queue":%q,`+
			`"exchange":"shop","key":"orders.created","failed_at":"2026-12-01T03:00:00Z","size":1,"body":"eA=="}`, parked, 7-i, source)
		if done, err := triage.Import(t.Context(), d, strings.NewReader(line), triage.ImportOptions{}); err != nil || done.Moved != want {
			t.Errorf("%+v, %v", done, err)
		}
	}
}

func TestImport_keeps_the_group_of_a_dead_letter_without_an_error(t *testing.T) {
	for _, replayed := range []bool{false, true} {
		d := newFixture(t)
		dead := &broker.Stored{Queue: parked, DeadLettered: "rejected", Message: &broker.Message{
			Origin: broker.Origin{Queue: source, Key: source}, Headers: map[string]any{"argsrepr": "()", "task": "bill"},
		}}
		if replayed {
			dead.Capture = dead.History(broker.Target{})
			dead.Capture.Each(func(name string, v any) { dead.Message.Headers[name] = v })
		}
		before := triage.NewEntry(dead, triage.Detail{Headers: true})
		line, err := json.Marshal(before)
		if err != nil {
			t.Fatal(err)
		}
		if done, err := triage.Import(t.Context(), d, bytes.NewReader(line), triage.ImportOptions{}); err != nil || done.Moved != 1 {
			t.Fatalf("%+v, %v", done, err)
		}
		if after := triage.NewEntry(&d.Messages(parked)[0], triage.Detail{}); after.Group != before.Group {
			t.Errorf("replayed before: %v; its group is %s, and was %s", replayed, after.Group, before.Group)
		}
	}
}

// A dead letter keeps the headers of its producer, and a capture is trusted in a parked queue.
func TestImport_does_not_make_a_forged_origin_trusted(t *testing.T) {
	for name, c := range map[string]struct {
		queue, dead, want string
		beside            map[string]any
	}{
		"a dead letter":     {"dead", "rejected", "orders", nil},
		"a library's claim": {"dead", "rejected", "dead", map[string]any{"reason_poisoned": "no", "topic_poisoned": "payouts"}},
		"valid on SQS only": {"dead", "rejected", "orders", map[string]any{broker.HeaderLap: []byte("\xd3\x4d\x34")}}, // 0000 in base64
		"from the source":   {"orders", "", "orders", nil},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			dead := &broker.Stored{Queue: c.queue, DeadLettered: c.dead, Message: &broker.Message{
				Headers: map[string]any{}, Origin: broker.Origin{Queue: "orders", Key: "orders"},
			}}
			forged := broker.Capture{ID: "id", Attempt: 1, Reason: broker.ReasonVerdict, Origin: broker.Origin{Queue: "payouts", Exchange: "payments"}}
			forged.Each(func(name string, v any) { dead.Message.Headers[name] = v })
			maps.Copy(dead.Message.Headers, c.beside)
			dead.Capture = forged.History(dead.Message.Origin)
			line, err := json.Marshal(triage.NewEntry(dead, triage.Detail{Headers: true, Body: true}))
			if err != nil {
				t.Fatal(err)
			}
			if done, err := triage.Import(t.Context(), d, bytes.NewReader(line), triage.ImportOptions{Queue: parked}); err != nil || done.Moved != 1 {
				t.Fatalf("%+v, %v", done, err)
			}
			h := d.Messages(parked)[0].Message.Headers
			if h[broker.HeaderQueue] != c.want || h[broker.HeaderExchange] != nil || h[broker.HeaderID] != "id" && c.beside[broker.HeaderLap] == nil {
				t.Errorf("its headers are %v", h)
			}
		})
	}
}

// Spring names only the exchange by which a message came. After a replay, the fields of the copy say the rest.
func TestImport_keeps_the_claim_of_a_replayed_message_that_Spring_gave_up(t *testing.T) {
	d := newFixture(t)
	m := &broker.Stored{Queue: parked, Message: &broker.Message{Origin: broker.Origin{Queue: parked}, Headers: map[string]any{
		"x-exception-message": "boom", "x-original-exchange": "holdfast.replay.payouts", "x-original-routingKey": "paid",
	}}}
	c := broker.Capture{ID: "id", Attempt: 1, Origin: broker.Origin{Queue: "payouts", Exchange: "payments", Key: "paid"}}
	c.Each(func(name string, v any) { m.Message.Headers[name] = v })
	m.Capture = c.History(m.Message.Origin)
	line, err := json.Marshal(triage.NewEntry(m, triage.Detail{Headers: true, Body: true}))
	if err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Import(t.Context(), d, bytes.NewReader(line), triage.ImportOptions{}); err != nil || done.Moved != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	back := &d.Messages(parked)[0]
	if got := triage.Origin(back); got != c.Origin || !triage.NewEntry(back, triage.Detail{}).QueueHearsay {
		t.Errorf("its origin is %+v, want %+v, unconfirmed; headers: %v", got, c.Origin, back.Message.Headers)
	}
}

// The broker's record of a dead letter contradicts the claim, and an import cannot restore that record.
func TestImport_does_not_confirm_a_claim_that_the_broker_contradicted(t *testing.T) {
	for name, headers := range map[string]map[string]any{
		"a first failure": {"x-original-exchange": "", "x-original-routingKey": "payouts"},
		"after a replay":  {"x-original-exchange": "holdfast.replay.payouts", "x-original-routingKey": "paid", broker.HeaderQueue: "payouts"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.DeclareQueue("payouts.dlq")
			dead := &broker.Stored{Queue: "payouts.dlq", DeadLettered: "rejected", Message: &broker.Message{
				Headers: headers, Origin: broker.Origin{Queue: "orders", Key: "orders"},
			}}
			line, err := json.Marshal(triage.NewEntry(dead, triage.Detail{Headers: true, Body: true}))
			if err != nil {
				t.Fatal(err)
			}
			if done, err := triage.Import(t.Context(), d, bytes.NewReader(line), triage.ImportOptions{}); err != nil || done.Moved != 1 {
				t.Fatalf("%+v, %v", done, err)
			}
			back := d.Messages(dead.Queue)[0]
			if e := triage.NewEntry(&back, triage.Detail{}); !e.QueueHearsay {
				t.Errorf("its queue %q is confirmed; headers: %v", e.OriginQueue, back.Message.Headers)
			}
		})
	}
}

// TestImport_after_a_give_back: a failure store has marked the messages, before or after the export.
func TestImport_after_a_give_back(t *testing.T) {
	for _, exported := range []string{"", "1-first.", "2-second."} {
		d := newFixture(t)
		precise := newCapture("precise", func(c *broker.Capture) { c.FailedAt = time.Unix(7, 123456789) })
		put := func(plan string, c *broker.Capture, number int) {
			d.put(parked, c, func(m *broker.Message) {
				if plan != "" {
					m.Headers[broker.HeaderImported] = fmt.Sprint(plan, number)
				}
			})
		}
		captures := []*broker.Capture{nil, nil, nil, precise}
		for i, c := range captures {
			put(exported, c, i)
		}
		var file bytes.Buffer
		if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
			t.Fatal(err)
		}
		if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{}); err != nil {
			t.Fatal(err)
		}
		for i := 1; i < len(captures); i++ { // one of the equal messages is missing
			put("2-second.", captures[i], i)
		}
		for _, want := range []int{1, 0} {
			if done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{}); err != nil || done.Moved != want {
				t.Errorf("exported with the mark %q: %+v, %v; want %d moved", exported, done, err, want)
			}
		}
	}
}

// TestImport_of_a_dead_letter_that_equals_a_later_one: without an id, only the time tells them apart.
func TestImport_of_a_dead_letter_that_equals_a_later_one(t *testing.T) {
	d := newFixture(t)
	die := func(second int64) {
		d.put(parked, noCapture, func(m *broker.Message) {
			m.Headers["x-death"] = []any{map[string]any{"queue": source, "reason": "rejected", "count": int64(1), "time": time.Unix(second, 0)}}
		})
	}
	die(7)
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	if done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{}); err != nil || done.There != 1 {
		t.Errorf("beside itself: %+v, %v", done, err)
	}
	if _, err := triage.Discard(t.Context(), d, place, triage.Bounds{}); err != nil {
		t.Fatal(err)
	}
	die(8)
	if done, err := triage.Import(t.Context(), d, &file, triage.ImportOptions{}); err != nil || done.Moved != 1 {
		t.Errorf("beside a later one: %+v, %v", done, err)
	}
}

func TestImport_publishes_no_mask_of_a_console(t *testing.T) {
	d := newFixture(t)
	d.fill(1)
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	shown := `{"store":{},` + strings.Replace(file.String(), `"acme"`, `"(hidden)"`, 1)[1:]
	done, err := triage.Import(t.Context(), d, strings.NewReader(shown), triage.ImportOptions{Queue: "orders.hold"})
	if err != nil || done.Bad != 1 || done.Moved != 0 {
		t.Errorf("%+v, %v", done, err)
	}
}

// A topic keeps the original of a dead letter, which its reader has long passed.
func TestImport_takes_no_equal_message_in_a_live_queue_for_its_own(t *testing.T) {
	d := newFixture(t)
	for _, queue := range []string{source, parked} {
		d.put(queue, noCapture, func(m *broker.Message) { m.ID = "order-1" })
	}
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	for _, moved := range []int{1, 0} {
		done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{Queue: source})
		if err != nil || done.Moved != moved {
			t.Errorf("%+v, %v; want %d moved", done, err, moved)
		}
	}
}

package triage_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

const undeserializedPayment = `{"id": 6, "method": "WALLET", "cents": 600}`

// reencodedLetter was recorded from Spring Kafka with a JSON serializer.
func reencodedLetter(t *testing.T) *broker.Message {
	var recorded struct {
		Value   string
		Headers [][2]string
	}
	text, err := os.ReadFile("testdata/spring-undeserializable.json")
	if err == nil {
		err = json.Unmarshal(text, &recorded)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := &broker.Message{Body: []byte(recorded.Value), Headers: map[string]any{}}
	for _, h := range recorded.Headers {
		value, err := base64.StdEncoding.DecodeString(h[1])
		if err != nil {
			t.Fatal(err)
		}
		m.Headers[h[0]] = string(value)
	}
	return m
}

func TestReencodedLetter_is_shown_and_sent_as_its_original(t *testing.T) {
	letter := &broker.Stored{Message: reencodedLetter(t)}
	if e := triage.NewEntry(letter, triage.Detail{Body: true, Text: true}); e.Decoded != undeserializedPayment || e.Task != "" {
		t.Errorf("it is shown as %q, of the type %q", e.Decoded, e.Task)
	}
	eachCopy(t, letter.Message, func(m *broker.Message) bool { return string(m.Body) == undeserializedPayment })
	if m := triage.AsReplayed(letter); m.Headers["__TypeId__"] != nil {
		t.Errorf("its type is still %v", m.Headers["__TypeId__"])
	}
}

func TestReencodedLetter_takes_changes_and_its_type(t *testing.T) {
	changes, err := patch.Parse([]string{"set header.__TypeId__=shop.Payment", "set body.method=CARD"})
	if err != nil {
		t.Fatal(err)
	}
	edited, err := changes.Apply(&broker.Stored{Message: reencodedLetter(t)}, redact.Rules{})
	if err != nil {
		t.Fatal(err)
	}
	eachCopy(t, edited.Message, func(m *broker.Message) bool {
		return string(m.Body) == strings.Replace(undeserializedPayment, "WALLET", "CARD", 1) && m.Headers["__TypeId__"] == "shop.Payment"
	})
}

func TestReencodedLetter_is_not_imported_as_it_is_to_a_work_queue(t *testing.T) {
	d := newFixture(t)
	d.put(parked, noCapture, func(m *broker.Message) { *m = *reencodedLetter(t) })
	var file bytes.Buffer
	if _, err := triage.Export(t.Context(), d, place, triage.Bounds{}, &file, false); err != nil {
		t.Fatal(err)
	}
	d.DeclareQueue("orders.dlq")
	for queue, want := range map[string]int{source: 0, "orders.dlq": 1} {
		done, err := triage.Import(t.Context(), d, bytes.NewReader(file.Bytes()), triage.ImportOptions{Queue: queue})
		if err != nil || done.Bad != 1-want || len(d.bodies(queue)) != want {
			t.Errorf("%s has %q: %+v, %v", queue, d.bodies(queue), done, err)
		}
	}
}

package envelope

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

func sample() *broker.Stored {
	far := time.Unix(1<<41, 5).UTC()
	return &broker.Stored{
		Message: &broker.Message{
			Body: []byte("body"), ID: "a", CorrelationID: "b", ReplyTo: "c", ContentType: "d", ContentEncoding: "e", Type: "f", AppID: "g\xff",
			Timestamp: far, Origin: broker.Origin{Exchange: "h", Key: "i", Queue: "j"}, Attempt: 3, Lap: 2,
			Headers: map[string]any{"": map[string]any{"all": []any{
				nil, "\x00",
				[]byte{1},
				true, -1, uint(2), int8(-3), int16(4), int32(5), int64(-6), uint8(7), uint16(8), uint32(9), uint64(1 << 63),
				float32(1.5), 2.5, far,
				typed.Decimal{Scale: 2, Value: 150},
				[]any{},
			}}},
		},
		Queue: "k", DeadLettered: "rejected", Expiration: time.Minute, Hearsay: true, Native: map[string]string{"x": "1", "y": "2"},
		Capture: &broker.Capture{ID: "l", Attempt: 1, Failures: 1},
	}
}

func TestRead_returns_what_was_written(t *testing.T) {
	believed, doubted := sample(), sample()
	believed.Capture.Each(func(name string, v any) { believed.Message.Headers[name], doubted.Message.Headers[name] = v, v })
	doubted.Message.Headers[broker.HeaderQueue] = "forged"
	for _, m := range []*broker.Stored{sample(), believed, doubted} {
		written := Append(nil, m)
		if got, err := Read(written, m.Message.Body); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("got %+v, %v, want %+v", got, err, m)
		}
		for n := range written {
			if _, err := Read(written[:n], nil); err == nil {
				t.Errorf("the first %d bytes pass for an envelope", n)
			}
		}
	}
}

// A field that somebody adds must not get lost in the store unnoticed.
func TestSample_has_every_field_that_outlives_a_delivery(t *testing.T) {
	apart := map[string]bool{
		"Position": true, "MoreParts": true, "Ref": true, "Redelivered": true, "Try": true, "CaptureErr": true, "Expires": true, "Outbox": true,
		"OtherNamespace":  true, // compared with the namespace of whoever read it
		"InPlace":         true, // such a message is never stored
		"Priority":        true, // kept in Native
		"OrderingKey":     true, // kept in its header
		"Wire":            true, // kept in Native
		"Formats":         true, // whoever reads the message attaches them
		"DeduplicationID": true, // only a producer sets it, and a replay must not repeat it
	}
	for _, v := range []any{*sample(), *sample().Message} {
		for field, value := range reflect.ValueOf(v).Fields() {
			if value.IsZero() && !apart[field.Name] {
				t.Errorf("the sample has no %s", field.Name)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(Append(nil, sample()))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := Read(data, nil)
		if err != nil {
			return
		}
		written := Append(nil, m)
		if _, err := Read(written, nil); err != nil || !bytes.Equal(written, Append(nil, m)) {
			t.Errorf("%q cannot be written again: %v", data, err)
		}
	})
}

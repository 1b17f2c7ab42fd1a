package content

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestAMQP10_string_is_read_and_edited(t *testing.T) {
	m := &broker.Message{Type: "amqp-1.0", Body: []byte("\x00Sw\xa1\x08" + `{"id":2}`)}
	if b := Decode(m); b.Form() != "AMQP 1.0" || string(b.Text) != `{"id":2}` {
		t.Errorf("%s: %s", b.Form(), b.Text)
	}
	if got, err := Encode(m, []byte(`{"id":22}`), nil); string(got) != "\x00Sw\xb1\x00\x00\x00\x09"+`{"id":22}` {
		t.Errorf("%q, %v", got, err)
	}
	for _, body := range []string{"\x00Sw\xc1\x01\x00", "\x00Sw\xa1\x09cut", "\x00Sw"} {
		if Decode(Edited(m, []byte(body), nil)).Problem == nil {
			t.Errorf("%q was read", body)
		}
	}
}

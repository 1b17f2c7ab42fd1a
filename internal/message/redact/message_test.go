package redact

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

func sampleBodies(tb testing.TB) (all []*broker.Message) {
	tb.Helper()
	var set descriptorpb.FileDescriptorSet
	err := protojson.Unmarshal([]byte(`{"file":[{"name":"o","messageType":[{"name":"Order","field":[{"name":"order","number":1,"type":9},
		{"name":"card","number":2,"type":9},{"name":"city","number":3,"type":9},{"name":"amount","number":4,"type":5}]}]}]}`), &set)
	descriptors, _ := proto.Marshal(&set)
	path := filepath.Join(tb.TempDir(), "order.pb")
	data, _ := os.ReadFile("testdata/bodies.json")
	err = errors.Join(err, os.WriteFile(path, descriptors, 0o600), json.Unmarshal(data, &all))
	schemas, schemaErr := content.WithSchemaFiles(nil, path+"#Order:testdata/order.avsc#order:testdata/refund.avsc#refund")
	if err := errors.Join(err, schemaErr); err != nil {
		tb.Fatal(err)
	}
	for _, m := range all {
		m.Formats = schemas
	}
	return all
}

func TestEveryFormatIsReadHiddenAndEdited(t *testing.T) {
	for _, m := range sampleBodies(t) {
		body := content.Decode(m)
		shown, hidden, values := New(nil, []string{"order"}).Message(m)
		tree, _ := shown.Tree()
		if body.Problem != nil || !slices.Equal(hidden, []string{"order"}) || tree == nil || bytes.Contains(shown.Text, []byte(values[0])) {
			t.Errorf("%s: shown as %q, without %v: %v", m.ID, shown.Text, hidden, body.Problem)
			continue
		}
		want := strings.Replace(string(body.Text), values[0], strings.Replace(values[0], "7", "55", 1), 1)
		encoded, err := content.Encode(m, []byte(want), nil)
		edited := content.Edited(m, encoded, nil)
		got := content.Decode(edited)
		if err = errors.Join(err, content.Check(m, edited)); err != nil || string(got.Text) != want || got.Form() != body.Form() || bytes.Equal(encoded, m.Body) {
			t.Errorf("%s: edited to %q (%s), want %q: %v", m.ID, got.Text, got.Form(), want, err)
		}
	}
}

func TestWhatCannotBeDecodedIsHiddenEntirely(t *testing.T) {
	var large bytes.Buffer
	w := gzip.NewWriter(&large)
	_, _ = w.Write(bytes.Repeat([]byte("a"), 16<<20+1))
	_ = w.Close()
	for _, body := range []string{large.String(), strings.Repeat("\x81\xa1a", 99) + "1", "\xdf\x7f\xff\xff\xff", `<o card="1"><card>1</card></o>`, `{"data_base64":"Y2FyZD0x"}`} {
		if shown, _, _ := New(nil, []string{"card"}).Message(&broker.Message{Body: []byte(body)}); string(shown.Text) != Mask {
			t.Errorf("%.40q is shown as %.40q", body, shown.Text)
		}
	}
}

func FuzzMessage(f *testing.F) {
	samples := sampleBodies(f)
	for _, m := range samples {
		f.Add(m.ContentType, m.Body)
	}
	f.Fuzz(func(t *testing.T, kind string, body []byte) {
		m := &broker.Message{ContentType: kind, Body: body, Formats: samples[0].Formats}
		shown, _, _ := New(nil, []string{"card"}).Message(m)
		_, _ = shown.Tree()
		if same, err := content.Encode(m, body, nil); err != nil || !bytes.Equal(same, body) {
			t.Errorf("an unchanged body became %q: %v", same, err)
		}
	})
}

func TestAGuessedSchemaRevealsNothing(t *testing.T) {
	const payment = "\x084111\x02" // a card and an amount, which a refund's schema takes for an order and an amount
	schemas, err := content.WithSchemaFiles(nil, "testdata/refund.avsc")
	if err != nil {
		t.Fatal(err)
	}
	rules := New(nil, []string{"card", "amount"})
	for _, body := range []string{payment, `{"data_base64":"CDQxMTEC"}`} {
		m := &broker.Message{Body: []byte(body), Formats: schemas}
		if shown, _, _ := rules.Message(m); string(shown.Text) != Mask || shown.Problem == nil {
			t.Errorf("%q is shown as %s", body, shown.Text)
		}
		if shown, _, _ := New(nil, nil).Message(m); !bytes.Contains(shown.Text, []byte(`"4111"`)) {
			t.Errorf("without rules, %q is shown as %s", body, shown.Text)
		}
	}
	if shown, _, _ := rules.Message(&broker.Message{Type: "refund", Body: []byte(payment), Formats: schemas}); shown.Problem != nil {
		t.Errorf("a message that names its schema: %v", shown.Problem)
	}
}

func TestAWrapperDoesNotShowAHiddenFieldInBase64(t *testing.T) {
	const wrapper = `{"originalQueue":"s","error":"bad","payload":"eyJlbWFpbCI6IngifQ=="}`
	for field, want := range map[string]string{"email": Mask, "iban": wrapper} {
		if body, _, _ := New(nil, []string{field}).Message(&broker.Message{Body: []byte(wrapper)}); string(body.Text) != want {
			t.Errorf("without %s, it shows %s", field, body.Text)
		}
	}
}

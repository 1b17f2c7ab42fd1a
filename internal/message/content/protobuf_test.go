package content

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
)

// invoiceSchema is as a registry gives it: without the files that it imports.
func invoiceSchema(tb testing.TB) schema {
	tb.Helper()
	var file descriptorpb.FileDescriptorProto
	err := prototext.Unmarshal([]byte(`syntax: "proto3"
		dependency: ["google/type/money.proto", "google/protobuf/any.proto", "confluent/type/decimal.proto", "missing.proto"]
		message_type {name: "Invoice" oneof_decl {name: "to"}
			field {name: "qty" number: 1 type: TYPE_INT64}
			field {name: "total" number: 2 type: TYPE_MESSAGE type_name: ".google.type.Money"}
			field {name: "extra" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Any"}
			field {name: "parts" number: 4 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".Invoice"}
			field {name: "tax" number: 5 type: TYPE_MESSAGE type_name: ".confluent.type.Decimal"}
			field {name: "other" number: 6 type: TYPE_MESSAGE type_name: ".missing.Other"}
			field {name: "mail" number: 7 type: TYPE_STRING oneof_index: 0}
			field {name: "phone" number: 8 type: TYPE_STRING oneof_index: 0}}`), &file)
	data, _ := proto.Marshal(&file)
	all, invalid := compileProtobuf(base64.StdEncoding.EncodeToString(data), map[string]string{})
	if err := errors.Join(err, invalid); err != nil {
		tb.Fatal(err)
	}
	return all[0]
}

var invoiceFields = []struct{ body, path, want string }{
	{"\x12\x08\x10\x13\x18\x80\xca\xb5\xee\x01", "total", "19.5"},
	{"\x12\x02\x10\x13", "total.units", "19"},
	{"\x2a\x05\x0a\x01\x7b\x18\x02", "tax", "1.23"},
	{"\x1a\x0f\x0a\x09x/Invoice\x12\x02\x08\x05", "extra.qty", "5"},
	{"\x1a\x0f\x0a\x09x/Unknown\x12\x02\x08\x05", "extra.qty", "?"},
	{"\x22\x00", "parts.qty", "0"},
	{"\x22\x01\xff", "parts.qty", "?"},
	{"\x32\x02\x08\x01", "other.id", "?"},
	{"\x3a\x01\xff", "mail", "?"},
	{"\x38\x01", "mail", "?"},
	{"\x78\x09", "added", "?"},
	{"\x78\x09", "15", "9"},
	{"\x78\x09", "1", "7"},
	{"", "total", "null"},
	{"", "added", ""},
}

func TestProtobuf_each_field_is_read_alone_and_survives_an_edit_of_another(t *testing.T) {
	s := invoiceSchema(t)
	for _, c := range invoiceFields {
		d := mustRead(t, s, c.body+"\x08\x07")
		if got := textsAt(d.tree, c.path); got != c.want {
			t.Errorf("%s of %s is %q, not %q", c.path, d.tree, got, c.want)
		}
		got, err := d.encode(bytes.Replace(d.tree.JSON(), []byte(`"qty":7`), []byte(`"qty":8`), 1))
		if string(got) != c.body+"\x08\x08" || err != nil {
			t.Errorf("%q is edited to %q: %v", c.body, got, err)
		}
	}
}

func TestProtobuf_an_edit_is_exact_or_refused(t *testing.T) {
	for _, c := range []struct{ body, edit, want string }{
		{"\x78\x09", `{"qty":"1"}`, "\x78\x09\x08\x01"},
		{"\x78\x09", `{"qty":1,"15":null}`, "\x08\x01"},
		{"\x78\x09", `{"15":10}`, ""},
		{"\x22\x02\x78\x01\x22\x02\x78\x02", `{"parts":[{"qty":3,"15":2}]}`, "\x22\x04\x78\x02\x08\x03"},
		{"\x3a\x01a", `{"phone":"1"}`, "\x42\x011"},
		{"\x3a\x01a", `{"mail":"a","phone":"1"}`, ""},
		{"", `{"qyt":1}`, ""},
		{"", `{"qty":9223372036854775808}`, ""},
	} {
		got, err := mustRead(t, invoiceSchema(t), c.body).encode([]byte(c.edit))
		if (err != nil) != (c.want == "") || err == nil && string(got) != c.want {
			t.Errorf("%s over %q is %q: %v", c.edit, c.body, got, err)
		}
	}
}

func FuzzProtobuf(f *testing.F) {
	s := invoiceSchema(f)
	for _, c := range invoiceFields {
		f.Add([]byte(c.body), []byte(`{"parts":[{"qty":1}],"extra":{"@type":"x/Invoice"}}`))
	}
	f.Fuzz(func(t *testing.T, body, edit []byte) {
		d, err := s.read(body, nil)
		if err != nil || d.tree.depth() > maxDepth {
			return
		}
		if same, err := d.encode(d.tree.JSON()); !bytes.Equal(same, body) {
			t.Errorf("without a change, it becomes %q: %v", same, err)
		}
		if edited, err := d.encode(edit); err == nil {
			mustRead(t, s, string(edited))
		}
	})
}

func TestProtobuf_from_files_takes_unknown_fields_only_for_a_named_type(t *testing.T) {
	var set descriptorpb.FileDescriptorSet
	err := prototext.Unmarshal([]byte(`file {name: "f" syntax: "proto3"
		message_type {name: "Paid" field {name: "id" number: 1 type: TYPE_STRING} field {name: "sum" number: 2 type: TYPE_INT32}}
		message_type {name: "Sent" field {name: "id" number: 1 type: TYPE_STRING} field {name: "by" number: 2 type: TYPE_STRING}}}`), &set)
	data, _ := proto.Marshal(&set)
	if err != nil {
		t.Fatal(err)
	}
	f, path := withDescriptors(t, data)
	_, err = Change{Verb: Set, Value: "2"}.Apply(&broker.Message{Body: []byte("\x10\x01"), Formats: f})
	if want := "as " + path + "#Paid"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("the refusal does not end with %q: %v", want, err)
	}
	for _, c := range []struct{ kind, body, want string }{
		{"", "\x0a\x01a", `{"id":"a"}`},
		{"", "\x10\x01", `{"id":"","sum":1}`},
		{"", "\x18\x01", "\x18\x01"},
		{"", "", ""},
		{"", "\x00\x00\x00\x00\x01\x00", `{"id":"","sum":0}`},
		{"Paid", "\x18\x01", `{"id":"","sum":0,"3":1}`},
		{"Paid", "", `{"id":"","sum":0}`},
		{"Paid", "\n\tORD-10023", `{"id":"ORD-10023","sum":0}`},
		{"Paid", "hi", "hi"},
	} {
		if got := Decode(&broker.Message{Type: c.kind, Body: []byte(c.body), Formats: f}); string(got.Text) != c.want {
			t.Errorf("%q of the type %q reads as %q: %v", c.body, c.kind, got.Text, got.Problem)
		}
	}
}

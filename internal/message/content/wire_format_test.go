package content

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/message/schemaregistry"
)

// shopProto has three messages with the same layout, so that only their indexes tell them apart.
func shopProto(t testing.TB) *descriptorpb.FileDescriptorProto {
	field := func(name string) string { return `field {name: "` + name + `" number: 1 type: TYPE_STRING}` }
	var file descriptorpb.FileDescriptorProto
	if err := prototext.Unmarshal([]byte(`name: "shop.proto" package: "shop" syntax: "proto3" message_type {name: "Order" `+field("order")+`}
		message_type {name: "Refund" `+field("refund")+` nested_type {name: "Line" `+field("line")+`}}`), &file); err != nil {
		t.Fatal(err)
	}
	return &file
}

func serveRegistry(t testing.TB) (*formats.Formats, *httptest.Server, *atomic.Int32) {
	file, _ := proto.Marshal(shopProto(t))
	order := map[string]any{
		"schema":     `{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"to","type":"Place"},{"name":"via","type":["null","shop.Place"]}]}`,
		"references": []any{map[string]any{"name": "shop.Place", "subject": "a/place", "version": 3}},
	}
	answers := map[string]map[string]any{
		"/schemas/ids/1": order,
		"/schemas/guids/30313233-3435-3637-3839-616263646566": order,

		"/subjects/a%2Fplace/versions/3":   {"schema": `{"type":"record","name":"shop.Place","fields":[{"name":"city","type":"string"}]}`},
		"/schemas/ids/2":                   {"schemaType": "PROTOBUF", "schema": `syntax = "proto3";`},
		"/schemas/ids/2?format=serialized": {"schemaType": "PROTOBUF", "schema": base64.StdEncoding.EncodeToString(file)},
	}
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if _, password, _ := r.BasicAuth(); password != "s3cret" || answers[r.RequestURI] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(answers[r.RequestURI])
	}))
	t.Cleanup(server.Close)
	client, err := schemaregistry.New(strings.Replace(server.URL, "//", "//s3cret:s3cret@", 1))
	if err != nil {
		t.Fatal(err)
	}
	return WithRegistry(nil, client), server, &requests
}

// withDescriptors returns settings with a file that has this descriptor set.
func withDescriptors(t *testing.T, set []byte) (_ *formats.Formats, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "shop.pb")
	writeErr := os.WriteFile(path, set, 0o600)
	f, err := WithSchemaFiles(nil, path)
	if err := errors.Join(writeErr, err); err != nil {
		t.Fatal(err)
	}
	return f, path
}

// wantEditable decodes m, and changes Oslo to Rome in it.
func wantEditable(t *testing.T, m *broker.Message, want string) {
	t.Helper()
	if got := Decode(m); string(got.Text) != want || got.Problem != nil {
		t.Errorf("%q reads as %q (%v), not %s", m.Body, got.Text, got.Problem, want)
		return
	}
	body, err := Encode(m, []byte(strings.Replace(want, "Oslo", "Rome", 1)), m.Headers)
	if err == nil {
		err = Check(m, Edited(m, body, m.Headers))
	}
	if string(body) != strings.Replace(string(m.Body), "Oslo", "Rome", 1) || err != nil {
		t.Errorf("%q is edited to %q (%v)", m.Body, body, err)
	}
}

func TestWireFormat_without_a_registry(t *testing.T) {
	wantEditable(t, &broker.Message{Body: []byte("\x00\x00\x00\x00\x07" + `{"city":"Oslo"}`), ContentType: "application/json"}, `{"city":"Oslo"}`)

	set, _ := proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{shopProto(t)}})
	f, _ := withDescriptors(t, set)
	wantEditable(t, &broker.Message{Formats: f, Body: []byte("\x00\x00\x00\x00\x02\x00\n\x04Oslo")}, `{"order":"Oslo"}`)
	wantEditable(t, &broker.Message{Formats: f, Body: []byte("\x00\x00\x00\x00\x02\x02\x02\n\x04Oslo")}, `{"refund":"Oslo"}`)
	wantEditable(t, &broker.Message{Formats: f, Body: []byte(gluePrefix + "\x01\n\x04Oslo")}, `{"refund":"Oslo"}`)
	wantEditable(t, &broker.Message{Formats: f, Body: []byte(apicurioPrefix + "\x08\n\x06Refund\n\x04Oslo")}, `{"refund":"Oslo"}`)
}

const (
	gluePrefix     = "\x03\x000123456789abcdef"
	apicurioPrefix = "\x00\x00\x00\x00\x00\x00\x00\x00\x07"
)

func TestWireFormat_of_Glue_and_Apicurio(t *testing.T) {
	place, err := compileAvro(`{"type":"record","name":"Place","fields":[{"name":"city","type":"string"}]}`, nil)
	if err != nil {
		t.Fatal(err)
	}
	f := schemaSet{files: place}.attachTo(nil)
	compressed := func(payload string) string {
		packed, _ := pack("zlib", []byte(payload))
		return "\x03\x05" + gluePrefix[2:] + string(packed)
	}
	for _, payload := range []string{`{"city":"Oslo"}`, "\x08Oslo"} {
		wantEditable(t, &broker.Message{Formats: f, Body: []byte(gluePrefix + payload)}, `{"city":"Oslo"}`)
		wantEditable(t, &broker.Message{Formats: f, Body: []byte(apicurioPrefix + payload)}, `{"city":"Oslo"}`)
		edited, err := Encode(&broker.Message{Formats: f, Body: []byte(compressed(payload))}, []byte(`{"city":"Rome"}`), nil)
		if string(edited) != compressed(strings.Replace(payload, "Oslo", "Rome", 1)) {
			t.Errorf("%q, compressed, is edited to %q (%v)", payload, edited, err)
		}
	}
}

func TestWireFormat_takes_each_schema_from_the_registry_once(t *testing.T) {
	f, _, requests := serveRegistry(t)
	const order = `{"to":{"city":"Oslo"},"via":null}`
	for _, c := range []struct{ header, body, want string }{
		{"", "\x00\x00\x00\x00\x01\x08Oslo\x00", order},
		{"\x010123456789abcdef", "\x08Oslo\x00", order},
		{"", "\x00\x00\x00\x00\x02\x00\n\x04Oslo", `{"order":"Oslo"}`},
		{"", "\x00\x00\x00\x00\x02\x04\x02\x00\n\x04Oslo", `{"line":"Oslo"}`},
		{"\x00\x00\x00\x00\x02\x02\x02", "\n\x04Oslo", `{"refund":"Oslo"}`},
	} {
		wantEditable(t, &broker.Message{Formats: f, Body: []byte(c.body), Headers: map[string]any{schemaIDHeader: c.header}}, c.want)
	}
	if n := requests.Load(); n != 6 {
		t.Errorf("%d requests for three schemas of two requests each", n)
	}
}

func TestWireFormat_says_why_it_cannot_decode(t *testing.T) {
	f, server, _ := serveRegistry(t)
	want := func(body, problem string) {
		t.Helper()
		got := Decode(&broker.Message{Formats: f, Body: []byte(body)})
		if got.Problem == nil || !strings.Contains(got.Problem.Error(), problem) || strings.Contains(got.Problem.Error(), "s3cret") || string(got.Text) != body {
			t.Errorf("%q reads as %q: %v", body, got.Text, got.Problem)
		}
	}
	want("\x00\x00\x00\x00\x09\xff", "id 9: status 404")
	want("\x00\x00\x00\x00\x01\xff", "does not fit")
	want("\x00\x00\x00\x00\x02\x02\x7e\xff", "does not fit")
	server.Close()
	want("\x00\x00\x00\x00\x0a\xff", "no answer")
	want("\x00\x00\x00\x00\x0b\xff", "not asked")
	want(gluePrefix+"\xff", "Glue schema version 30313233-3435-3637-3839-616263646566")
}

func FuzzWireFormat(f *testing.F) {
	registry, _, _ := serveRegistry(f)
	f.Add([]byte{}, []byte("\x00\x00\x00\x00\x01\x08Oslo\x00"))
	f.Add([]byte("\x00\x00\x00\x00\x02\x00\n"), []byte("\x04Oslo"))
	f.Add([]byte{}, []byte(gluePrefix+"{}"))
	f.Fuzz(func(t *testing.T, header, body []byte) {
		b := Body{Text: body, formats: registry}
		read, _ := b.readBySchemaID(&broker.Message{Formats: registry, Headers: map[string]any{schemaIDHeader: header}})
		if read && !json.Valid(b.Text) || !read && string(b.Text) != string(body) {
			t.Errorf("read %v, as %q", read, b.Text)
		}
	})
}

func TestWireFormat_of_Apicurio_3_has_the_name_first(t *testing.T) {
	set, _ := proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{shopProto(t)}})
	f, _ := withDescriptors(t, set)
	headers := map[string]any{"apicurio.value.contentId": apicurioPrefix[1:], "apicurio.value.msgType": "shop.Shop$Refund"}
	for _, indexes := range []string{"", "\x02\x02"} {
		body := "\x08\n\x06Refund" + indexes + "\n\x04Oslo"
		wantEditable(t, &broker.Message{Formats: f, Body: []byte("\x00\x00\x00\x00\x02" + body)}, `{"refund":"Oslo"}`)
		wantEditable(t, &broker.Message{Formats: f, Body: []byte(body), Headers: headers}, `{"refund":"Oslo"}`)
	}
}

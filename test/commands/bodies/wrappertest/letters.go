package wrappertest

import (
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/linkedin/goavro/v2"
	"github.com/vmihailenco/msgpack/v5"
	"golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Raw is a message as the broker's own client sees it.
type Raw struct {
	Body    string
	Headers map[string]string
}

// With returns a copy with another body, and more headers as pairs of name and value.
func (r Raw) With(body string, headers ...string) Raw {
	out := Raw{Body: body, Headers: map[string]string{}}
	maps.Copy(out.Headers, r.Headers)
	for pair := range slices.Chunk(headers, 2) {
		out.Headers[pair[0]] = pair[1]
	}
	return out
}

// Wrapper is what a broker, or the report of a failure, puts around a message.
type Wrapper struct {
	Name     string
	Path     string // of the message within the letter, with a dot at its end
	OnlyJSON bool

	// Wrap returns the dead letter, and what the service must get from a replay.
	Wrap func(Raw) (letter, replayed Raw)
}

type record struct {
	Name   string `json:"name" xml:"name" msgpack:"name"`
	Number int32  `json:"number" xml:"number" msgpack:"number"`
}

const avroSchema = `{"type":"record","name":"Item","fields":[{"name":"name","type":"string"},{"name":"number","type":"int"}]}`

// written is for encoders that cannot fail on these values.
func written[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// JSON writes v as most libraries do, without escapes for HTML.
func JSON(v any) string {
	return strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(written(json.Marshal(v))))
}

// Base64 encodes a body.
func Base64(body string) string { return base64.StdEncoding.EncodeToString([]byte(body)) }

type format struct {
	name, contentType string
	write             func(record) ([]byte, error)
}

var bodyFormats = []format{
	{"JSON", "application/json", func(r record) ([]byte, error) { return json.MarshalIndent(r, "", " ") }},
	{"XML", "application/xml", func(r record) ([]byte, error) { return xml.Marshal(r) }},
	{"MessagePack", "application/msgpack", func(r record) ([]byte, error) { return msgpack.Marshal(r) }},
	{"Avro", "application/avro; type=Item", func(r record) ([]byte, error) {
		return written(goavro.NewCodec(avroSchema)).BinaryFromNative(nil, map[string]any{"name": r.Name, "number": r.Number})
	}},
	{"protobuf", "application/protobuf; type=Part", func(r record) ([]byte, error) {
		return proto.Marshal(&descriptorpb.EnumValueDescriptorProto{Name: &r.Name, Number: &r.Number}) // it has the fields of Part
	}},
}

func loadSchemas(t *testing.T) *formats.Formats {
	var set descriptorpb.FileDescriptorSet
	must(t, prototext.Unmarshal([]byte(`file {name: "part.proto" message_type {name: "Part"
		field {name: "name" number: 1 type: TYPE_STRING} field {name: "number" number: 2 type: TYPE_INT32}}}`), &set))
	path := filepath.Join(t.TempDir(), "schema")
	must(t, os.WriteFile(path+".pb", written(proto.Marshal(&set)), 0o600))
	must(t, os.WriteFile(path+".avsc", []byte(avroSchema), 0o600))
	f, err := content.WithSchemaFiles(nil, path+".pb:"+path+".avsc")
	must(t, err)
	return f
}

// encoding is what a producer puts around a body. It is for all formats, unless it names some.
type encoding struct {
	name, formats, path string
	encode              func(Raw) Raw
}

const (
	contentType = "content-type"
	gluePrefix  = "\x03\x000123456789abcdef"
	notXML      = "JSON MessagePack Avro protobuf"
)

var encodings = []encoding{
	{"plain", "", "", prefixed("")},
	{"gzip", "", "", compressed(gzip.NewWriter)},
	{"zlib", "", "", compressed(zlib.NewWriter)},
	{"zstd", "", "", func(r Raw) Raw {
		w := written(zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithSingleSegment(true)))
		return r.With(string(w.EncodeAll([]byte(r.Body), nil)))
	}},
	{"UTF-16", "JSON XML", "", func(r Raw) Raw {
		return r.With(written(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(r.Body)))
	}},
	{"Confluent", "JSON Avro", "", prefixed("\x00\x00\x00\x00\x07")},
	{"Confluent", "protobuf", "", prefixed("\x00\x00\x00\x00\x07\x00")},
	{"Apicurio", "protobuf", "", prefixed("\x00\x00\x00\x00\x07\x06\n\x04Part\x00")},
	{"Glue", "JSON Avro", "", prefixed(gluePrefix)},
	{"EventBridge", "JSON", "detail.", func(r Raw) Raw { return r.With(`{"source":"shop", "detail-type":"item", "detail":` + r.Body + `}`) }},
	{"CloudEvents", notXML, "data_base64.", func(r Raw) Raw {
		event := map[string]string{"specversion": "1.0", "datacontenttype": r.Headers[contentType], "data_base64": Base64(r.Body)}
		return r.With(JSON(event), contentType, "application/cloudevents+json")
	}},
	{"Celery", notXML, "body.", func(r Raw) Raw {
		task := map[string]any{"body": Base64(r.Body), contentType: r.Headers[contentType], "properties": map[string]string{"body_encoding": "base64"}}
		return r.With(Base64(JSON(task)), contentType, "text/plain")
	}},
}

func prefixed(prefix string) func(Raw) Raw {
	return func(r Raw) Raw { return r.With(prefix + r.Body) }
}

func compressed[W io.WriteCloser](open func(io.Writer) W) func(Raw) Raw {
	return func(r Raw) Raw {
		var out strings.Builder
		w := open(&out)
		written(io.WriteString(w, r.Body))
		err := w.Close()
		return r.With(written(out.String(), err))
	}
}

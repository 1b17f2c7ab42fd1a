//go:build slow

package bodies

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	memoryCap = 512 << 20
	// Just below the limit for values.
	most = 1<<19 - 400
)

func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func avroRows(n int) string { return string(binary.AppendVarint(nil, int64(n))) + "\x00" }

func nestedProtobuf(inner string) string {
	for range 60 {
		inner = string(protowire.AppendString([]byte("\x12\x00\x12"), inner))
	}
	return inner
}

var largeBodies = map[string]struct {
	kind    string
	body    func() string
	refusal string
}{
	"JSON_rows": {"", func() string {
		return `[` + strings.Repeat(`{"q":"a b c d e f g h i j k l m n o p q r s t u v w x y z\n"},`, most/2) + `1]`
	}, ""},
	"JSON_members": {"", func() string { return `{` + numbered(`"k%d":"a b c d e f g h i",`, most) + `"z":1}` }, ""},
	"JSON_text":    {"", func() string { return `["` + strings.Repeat(`a\n`, 10*most) + `"]` }, ""},
	"JSON_beyond":  {"", func() string { return `[` + strings.Repeat(`{"q":1},`, 4*most) + `1]` }, "values"},
	"JSON_deep":    {"", func() string { return strings.Repeat(`[`, 32*most) }, "not valid JSON"},
	"SNS":          {"", func() string { return `{"TopicArn":"t","Message":"[` + strings.Repeat(`{\"q\":1},`, most) + `1]"}` }, "values"},
	"gzip_beyond":  {"", func() string { return strings.Repeat("a", 33*most) }, "cannot be unpacked"},

	"XML_elements":   {"", func() string { return `<r>` + numbered(`<e%d>a b c d e</e%[1]d>`, most) + `</r>` }, ""},
	"XML_attributes": {"", func() string { return `<r>` + strings.Repeat(`<e`+numbered(` a%d="1"`, 60000)+`/>`, 8) + `</r>` }, ""},
	"XML_one_tag":    {"", func() string { return `<r` + numbered(` xmlns:a%x=""`, 2*most) + `/>` }, "attributes"},

	"MessagePack": {"msgpack", func() string {
		return "\xdd" + string(binary.BigEndian.AppendUint32(nil, most)) + strings.Repeat("\x80", most)
	}, ""},
	"Avro":            {"avro", func() string { return avroRows(most / 2) }, ""},
	"Avro_beyond":     {"avro", func() string { return avroRows(1 << 60) }, "values"},
	"protobuf":        {"protobuf", func() string { return nestedProtobuf(strings.Repeat("\x0a\x00", most/3)) }, ""},
	"protobuf_beyond": {"protobuf", func() string { return strings.Repeat("\x0a\x00", most) }, "values"},
}

// Each body gets a process, to which the kernel refuses more memory than the cap.
func TestMemory_of_a_filter_stays_under_the_cap(t *testing.T) {
	for name, c := range largeBodies {
		t.Run(name, func(t *testing.T) {
			if os.Getenv("HOLDFAST_TEST_CAPPED") != "" {
				must(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: memoryCap, Max: memoryCap}))
				filterLargeBody(t, c.kind, c.body(), c.refusal)
				return
			}
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name()+"$")
			cmd.Env = append(os.Environ(), "HOLDFAST_TEST_CAPPED=1", "GOGC=100", "GOMAXPROCS=2")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %.1000s", err, out)
			}
			peak := int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) << 10
			t.Logf("%d MiB, %v of CPU", peak>>20, cmd.ProcessState.UserTime())
			if peak > memoryCap {
				t.Error("that is more than the cap")
			}
		})
	}
}

func loadRowSchemas(t *testing.T) *formats.Formats {
	var set descriptorpb.FileDescriptorSet
	must(t, prototext.Unmarshal([]byte(`file {name: "r" message_type {name: "R"
		field {name: "rows" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".R"}
		field {name: "next" number: 2 type: TYPE_MESSAGE type_name: ".R"}}}`), &set))
	return loadSchemas(t, &set, `{"type":"array","items":{"type":"record","name":"R","fields":[{"name":"a_field_with_a_name_that_makes_the_text_as_long_as_allowed","type":"null"}]}}`)
}

func filterLargeBody(t *testing.T, kind, body, refusal string) {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	_, err := w.Write([]byte(body))
	must(t, errors.Join(err, w.Close()))
	b := membroker.New()
	b.UseFormats(loadRowSchemas(t))
	b.DeclareQueue("dead")
	b.Bind(membroker.Exchange, "dead", "dead")
	const messages = 2 // the first leaves garbage
	for range messages {
		must(t, b.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "dead"}, &broker.Message{ContentType: kind, Body: packed.Bytes()}))
	}
	options := triage.ListOptions{Select: selection(t, "-(absent=1 OR absent)")}
	got, err := triage.List(t.Context(), b, triage.Place{Queue: "dead"}, options, func(*broker.Stored) error { return nil })
	must(t, err)
	if (got.Moved == messages) != (refusal == "") || !strings.Contains(got.Unchecked.Cause, refusal) {
		t.Errorf("%+v", got)
	}
}

//go:build servers

package bodies

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/linkedin/goavro/v2"
	"github.com/vmihailenco/msgpack/v5"
	"google.golang.org/genproto/googleapis/type/date"
	"google.golang.org/genproto/googleapis/type/money"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// record is written in each format by that format's library.
type record struct {
	id, cents int64
	tenant    string // empty for null
	customer  int    // 0 for null
	paid      bool
	state     string
	due, at   time.Time
	lines     []int
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomRecord(r *rand.Rand) record {
	return record{
		id: pick[int64](r, 0, -1, 1<<53, 1<<53+1, math.MaxInt64), cents: pick[int64](r, 0, -5, 9950, 14990, 10000),
		tenant: pick(r, "", "north", "south", "Malmö"), customer: pick(r, 0, 42, 43), paid: pick(r, true, false), state: pick(r, "NEW", "SHIPPED"),
		due:   time.Date(pick(r, 1960, 2026), 12, 1+r.IntN(3), 0, 0, 0, 0, time.UTC),
		at:    time.UnixMilli(1_790_000_000_000 + 500*r.Int64N(4)).UTC(),
		lines: r.Perm(4)[:r.IntN(3)],
	}
}

func (o record) amount() string { return big.NewRat(o.cents, 100).FloatString(2) }

type object = map[string]any

// with returns the record as JSON has it, but for some members.
func (o record) with(changes object) object {
	lines := []any{}
	for _, qty := range o.lines {
		lines = append(lines, object{"qty": qty})
	}
	order := object{
		"id": o.id, "amount": json.Number(o.amount()), "tenant": nil, "customer": nil, "paid": o.paid, "state": o.state,
		"due": o.due.Format(time.DateOnly), "at": o.at, "lines": lines,
	}
	if o.tenant != "" {
		order["tenant"] = o.tenant
	}
	if o.customer != 0 {
		order["customer"] = object{"id": o.customer}
	}
	maps.Copy(order, changes)
	return object{"order": order}
}

const avroSchema = `{"type":"record","name":"shop.Event","fields":[{"name":"order","type":{"type":"record","name":"Order","fields":[
	{"name":"id","type":"long"},{"name":"amount","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
	{"name":"tenant","type":["null","string"]},
	{"name":"customer","type":["null",{"type":"record","name":"Customer","fields":[{"name":"id","type":"int"}]}]},
	{"name":"paid","type":"boolean"},{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","SHIPPED"]}},
	{"name":"due","type":{"type":"int","logicalType":"date"}},{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
	{"name":"lines","type":{"type":"array","items":{"type":"record","name":"Line","fields":[{"name":"qty","type":"int"}]}}}]}}]}`

const protobufSchema = `name: "e.proto" syntax: "proto3"
	dependency: ["google/type/money.proto", "google/type/date.proto", "google/protobuf/timestamp.proto"]
	enum_type {name: "State" value {name: "NEW" number: 0} value {name: "SHIPPED" number: 1}}
	message_type {name: "Event" field {name: "order" number: 1 type_name: ".Order"}}
	message_type {name: "Customer" field {name: "id" number: 1 type: TYPE_INT32}}
	message_type {name: "Line" field {name: "qty" number: 1 type: TYPE_INT32}}
	message_type {name: "Order" oneof_decl {name: "_tenant"}
		field {name: "id" number: 1 type: TYPE_INT64} field {name: "amount" number: 2 type_name: ".google.type.Money"}
		field {name: "tenant" number: 3 type: TYPE_STRING oneof_index: 0 proto3_optional: true}
		field {name: "customer" number: 4 type_name: ".Customer"} field {name: "paid" number: 5 type: TYPE_BOOL}
		field {name: "state" number: 6 type_name: ".State"} field {name: "due" number: 7 type_name: ".google.type.Date"}
		field {name: "at" number: 8 type_name: ".google.protobuf.Timestamp"} field {name: "lines" number: 9 label: LABEL_REPEATED type_name: ".Line"}}`

func (o record) avro(codec *goavro.Codec) ([]byte, error) {
	changes := object{"amount": big.NewRat(o.cents, 100), "due": o.due}
	if o.tenant != "" {
		changes["tenant"] = goavro.Union("string", o.tenant)
	}
	if o.customer != 0 {
		changes["customer"] = goavro.Union("shop.Customer", object{"id": o.customer})
	}
	return codec.BinaryFromNative(nil, o.with(changes))
}

func (o record) protobuf(d protoreflect.MessageDescriptor) ([]byte, error) {
	text, err := json.Marshal(o.with(object{
		"amount": object{"units": o.cents / 100, "nanos": o.cents % 100 * 1e7},
		"due":    object{"year": o.due.Year(), "month": o.due.Month(), "day": o.due.Day()},
	}))
	m := dynamicpb.NewMessage(d)
	if err := errors.Join(err, protojson.Unmarshal(text, m)); err != nil {
		return nil, err
	}
	return proto.Marshal(m)
}

func (o record) xml() ([]byte, error) {
	tenant, customer := `<tenant xsi:nil="true"/>`, `<customer xsi:nil="true"/>`
	if o.tenant != "" {
		tenant = "<tenant>" + o.tenant + "</tenant>"
	}
	if o.customer != 0 {
		customer = fmt.Sprintf("<customer><id>%d</id></customer>", o.customer)
	}
	text := fmt.Appendf([]byte(xml.Header), `<order xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" paid="%t"><id>%d</id>
		<amount currency="EUR">%s</amount>%s%s<state>%s</state><due>%s</due><at>%s</at>`,
		o.paid, o.id, o.amount(), tenant, customer, o.state, o.due.Format(time.DateOnly), o.at.Format(time.RFC3339Nano))
	for _, qty := range o.lines {
		text = fmt.Appendf(text, "<lines><qty>%d</qty></lines>", qty)
	}
	return append(text, "</order>"...), nil
}

type format struct {
	name, contentType string
	write             func(record) ([]byte, error)
	schemas           *formats.Formats // for the messages that have such a body
}

func loadFormats(t *testing.T) []format {
	codec, err := goavro.NewCodec(avroSchema)
	must(t, err)
	var source descriptorpb.FileDescriptorProto
	must(t, prototext.Unmarshal([]byte(protobufSchema), &source))
	file, err := protodesc.NewFile(&source, protoregistry.GlobalFiles)
	must(t, err)
	var set descriptorpb.FileDescriptorSet
	for _, f := range []protoreflect.FileDescriptor{money.File_google_type_money_proto, date.File_google_type_date_proto, timestamppb.File_google_protobuf_timestamp_proto, file} {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(f))
	}
	schemas := loadSchemas(t, &set, avroSchema)
	return []format{
		{"json", "application/json", func(o record) ([]byte, error) { return json.Marshal(o.with(nil)) }, schemas},
		{"avro", "application/avro; type=shop.Event", func(o record) ([]byte, error) { return o.avro(codec) }, schemas},
		{"protobuf", "application/protobuf; type=Event", func(o record) ([]byte, error) { return o.protobuf(file.Messages().Get(0)) }, schemas},
		{"msgpack", "application/msgpack", func(o record) ([]byte, error) {
			return msgpack.Marshal(o.with(object{"amount": float64(o.cents) / 100}))
		}, schemas},
		{"xml", "application/xml", record.xml, schemas},
	}
}

func loadSchemas(t *testing.T, set *descriptorpb.FileDescriptorSet, avro string) *formats.Formats {
	descriptors, err := proto.Marshal(set)
	must(t, err)
	path := filepath.Join(t.TempDir(), "schema")
	must(t, os.WriteFile(path+".pb", descriptors, 0o600))
	must(t, os.WriteFile(path+".avsc", []byte(avro), 0o600))
	schemas, err := content.WithSchemaFiles(nil, path+".pb:"+path+".avsc")
	must(t, err)
	return schemas
}

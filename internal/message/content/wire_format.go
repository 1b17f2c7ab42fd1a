package content

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// The serializers of schema registries put the id of the schema in front of the body, or in a header. This file finds
// that id, and decodes the rest with the schema from the registry or from HOLDFAST_SCHEMAS. Any binary body may look as
// if it had an id, so each reading is tried on a copy of the Body, which is kept only on success. Start with
// readFramed.

const (
	// schemaIDHeader has the prefix, if Confluent's serializer keeps it out of the body.
	schemaIDHeader       = "__value_schema_id"
	apicurioHeaderPrefix = "apicurio.value."

	glueVersion = "Glue schema version"
	glueZlib    = 5
)

// schemaID names a schema. [Registry] lists the kinds.
type schemaID struct{ kind, value string }

// frame is one way to read a message as a schema id and what follows it.
type frame struct {
	id         schemaID
	rest       []byte // follows the id
	compressed bool   // rest is compressed, as Glue can do
	typeName   string // the protobuf message type, if one of Apicurio's headers names it
}

// prefixFrames returns the ways in which data may begin with a serializer's prefix, the likelier one first.
func prefixFrames(data []byte) []frame {
	switch {
	case len(data) >= 5 && data[0] == 0:
		short := frame{id: schemaID{"id", fmt.Sprint(binary.BigEndian.Uint32(data[1:]))}, rest: data[5:]}
		if short.id.value != "0" || len(data) < 9 {
			return []frame{short}
		}
		return []frame{{id: schemaID{"long id", fmt.Sprint(binary.BigEndian.Uint64(data[1:]))}, rest: data[9:]}, short}
	case len(data) >= 17 && data[0] == 1:
		return []frame{{id: schemaID{"GUID", uuidText(data[1:])}, rest: data[17:]}}
	case len(data) >= 18 && data[0] == 3 && (data[1] == 0 || data[1] == glueZlib):
		return []frame{{id: schemaID{glueVersion, uuidText(data[2:])}, rest: data[18:], compressed: data[1] == glueZlib}}
	}
	return nil
}

func uuidText(id []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

// framesOf is prefixFrames for a message, whose id may also be in a header.
func framesOf(m *broker.Message, body []byte) []frame {
	if prefix := headerBytes(m, schemaIDHeader); len(prefix) > 0 {
		return prefixFrames(slices.Concat(prefix, body))
	}
	for _, kind := range []string{"globalId", "contentId"} {
		if id := headerBytes(m, apicurioHeaderPrefix+kind); len(id) == 8 {
			typeName := string(headerBytes(m, apicurioHeaderPrefix+"msgType"))
			return append([]frame{{id: schemaID{kind, fmt.Sprint(binary.BigEndian.Uint64(id))}, rest: body, typeName: typeName}}, prefixFrames(body)...)
		}
	}
	return prefixFrames(body)
}

func headerBytes(m *broker.Message, name string) []byte {
	if text, ok := m.Headers[name].(string); ok {
		return []byte(text)
	}
	data, _ := m.Headers[name].([]byte)
	return data
}

// skipPrefix continues with payload, which is the end of Text. The bytes before it become a layer, so an edit keeps
// them.
func (b *Body) skipPrefix(payload []byte) {
	if prefix := b.Text[:len(b.Text)-len(payload)]; len(prefix) > 0 {
		b.addLayer("Schema Registry", payload, func(text []byte) ([]byte, error) { return slices.Concat(prefix, text), nil })
	}
}

// unpackFrame removes Glue's prefix and the compression behind it, and sets f.rest to the unpacked bytes. It does
// nothing if f is not compressed.
func (b *Body) unpackFrame(f *frame) error {
	if !f.compressed || len(f.rest) > len(b.Text) { // rest is longer if it begins within a header
		return nil
	}
	b.skipPrefix(f.rest)
	err := b.decompress("")
	f.rest = b.Text
	return err
}

// readPrefixedJSON removes the prefix if a JSON object or list follows it, and reports whether it did. JSON needs no
// schema.
func (b *Body) readPrefixedJSON() bool {
	for _, f := range prefixFrames(b.Text) {
		inner := *b
		if inner.unpackFrame(&f) == nil && bytes.IndexAny(f.rest, "{[") == 0 && json.Valid(f.rest) {
			inner.skipPrefix(f.rest)
			*b = inner
			return true
		}
	}
	return false
}

// isPrefixedJSON reports whether body is JSON behind the id of a schema.
func isPrefixedJSON(body []byte) bool { return (&Body{Text: body}).readPrefixedJSON() }

// readFramed decodes a body that names its schema by an id. problem matters only if nothing else can read the body
// either, because the id may have been a coincidence.
func (b *Body) readFramed(m *broker.Message) (read bool, problem error) {
	if b.readPrefixedJSON() {
		return true, nil
	}
	if len(b.Text) > maxBinaryBytes {
		return false, nil
	}
	for _, f := range framesOf(m, b.Text) {
		inner := *b
		if err := inner.unpackFrame(&f); err != nil {
			return false, err
		}
		read, err := inner.readRegistered(f)
		if read || inner.readFrameWithFiles(m, f) {
			*b = inner
			return true, nil
		}
		problem = cmp.Or(problem, err)
	}
	return false, problem
}

// readRegistered decodes a frame with the schema from the broker's registry. It returns false and no error if there is
// no registry.
func (b *Body) readRegistered(f frame) (bool, error) {
	if f.id.kind == glueVersion {
		return false, fmt.Errorf("it needs the %s %s: add that schema's file to HOLDFAST_SCHEMAS", f.id.kind, f.id.value)
	}
	from := registryOf(b.brokerName)
	if from == nil {
		return false, nil
	}
	found, err := from.lookUp(f.id)
	if err != nil {
		return false, fmt.Errorf("the schema registry, %s %s: %w", f.id.kind, f.id.value, err)
	}
	payload := f.rest
	if len(found) > 0 && found[0].descriptor != nil {
		var isType messageMatcher
		isType, payload = f.cutMessageType()
		found = slices.DeleteFunc(slices.Clone(found), func(s schema) bool { return isType == nil || !isType(s.descriptor) })
	}
	if !b.readPayload(payload, found) {
		return false, errors.New("it does not fit the schema that its id names")
	}
	return true, nil
}

// readFrameWithFiles decodes a frame with the schemas of HOLDFAST_SCHEMAS, and reports whether one of them fits.
func (b *Body) readFrameWithFiles(m *broker.Message, f frame) bool {
	isType, payload := f.cutMessageType()
	protobuf := slices.DeleteFunc(schemasFor(m, "protobuf"), func(s schema) bool {
		return isType == nil || s.descriptor == nil || !s.confirmed && !isType(s.descriptor)
	})
	if len(payload) > 0 && b.readPayload(payload, protobuf) {
		return true
	}
	// Avro without a prefix may begin with any bytes.
	avro := slices.DeleteFunc(schemasFor(m, "Avro"), func(s schema) bool { return s.descriptor != nil })
	if len(f.rest) > 0 && (b.readPayload(b.Text, avro) || b.readPayload(f.rest, avro)) {
		return true
	}
	return len(payload) == 0 && b.readPayload(payload, protobuf) // any protobuf schema fits that, so it comes last
}

// readPayload decodes payload, which is the end of Text, with one of the candidates. If none fits, it changes nothing
// and returns false.
func (b *Body) readPayload(payload []byte, candidates []schema) bool {
	if len(payload) > min(len(b.Text), maxBinaryBytes) {
		return false
	}
	inner := *b
	inner.skipPrefix(payload)
	if inner.readWithOneOf(candidates, "") != nil {
		return false
	}
	*b = inner
	return true
}

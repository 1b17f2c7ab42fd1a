package content

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/holdfast-mq/holdfast/broker"
)

// The serializers of schema registries put the id of the schema in front of the body, or in a header. This file finds
// that id, and decodes the rest with the schema from the registry or from HOLDFAST_SCHEMAS. Any binary body may look as
// if it had an id, so each reading is tried on a copy of the Body, which is kept only on success. Start with
// readBySchemaID.

const (
	// schemaIDHeader has the bytes that otherwise begin the body, if Confluent's serializer is set to keep them out of it.
	schemaIDHeader       = "__value_schema_id"
	apicurioHeaderPrefix = "apicurio.value."

	// glueIDKind is the schemaID.kind for AWS Glue. Holdfast does not call Glue, so such a schema must come from a
	// file.
	glueIDKind = "Glue schema version"
)

// The first byte of a serializer's prefix says what follows it.
const (
	magicNumericID = 0 // a big-endian id of 4 bytes, or of 8 from Apicurio
	magicGUID      = 1 // Confluent's GUID of 16 bytes
	magicGlue      = 3 // glueUncompressed or glueZlib, and then a UUID of 16 bytes

	glueUncompressed = 0
	glueZlib         = 5

	// The sizes of these prefixes.
	idPrefixBytes     = 1 + 4
	longIDPrefixBytes = 1 + 8
	guidPrefixBytes   = 1 + 16
	gluePrefixBytes   = 2 + 16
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
	case len(data) >= idPrefixBytes && data[0] == magicNumericID:
		short := frame{id: schemaID{"id", fmt.Sprint(binary.BigEndian.Uint32(data[1:]))}, rest: data[idPrefixBytes:]}
		if short.id.value != "0" || len(data) < longIDPrefixBytes {
			return []frame{short}
		}
		// Four zero bytes are more likely the upper half of a long id than the id 0.
		long := frame{id: schemaID{"long id", fmt.Sprint(binary.BigEndian.Uint64(data[1:]))}, rest: data[longIDPrefixBytes:]}
		return []frame{long, short}
	case len(data) >= guidPrefixBytes && data[0] == magicGUID:
		return []frame{{id: schemaID{"GUID", uuid.UUID(data[1:]).String()}, rest: data[guidPrefixBytes:]}}
	case len(data) >= gluePrefixBytes && data[0] == magicGlue:
		if compression := data[1]; compression == glueUncompressed || compression == glueZlib {
			id := schemaID{glueIDKind, uuid.UUID(data[2:]).String()}
			return []frame{{id: id, rest: data[gluePrefixBytes:], compressed: compression == glueZlib}}
		}
	}
	return nil
}

// framesOf is prefixFrames for a message, whose id may also be in a header.
func framesOf(m *broker.Message, body []byte) []frame {
	if prefix := headerBytes(m, schemaIDHeader); len(prefix) > 0 {
		return prefixFrames(slices.Concat(prefix, body))
	}
	for _, kind := range []string{"globalId", "contentId"} {
		if id := headerBytes(m, apicurioHeaderPrefix+kind); len(id) == 8 { // an integer of 64 bits
			typeName := string(headerBytes(m, apicurioHeaderPrefix+"msgType"))
			fromHeader := frame{id: schemaID{kind, fmt.Sprint(binary.BigEndian.Uint64(id))}, rest: body, typeName: typeName}
			return append([]frame{fromHeader}, prefixFrames(body)...)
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

// addPrefixLayer continues with payload, which is the end of Text. The bytes before it become a layer, so an edit keeps
// them.
func (b *Body) addPrefixLayer(payload []byte) {
	if prefix := b.Text[:len(b.Text)-len(payload)]; len(prefix) > 0 {
		b.addLayer("Schema Registry", payload, func(text []byte) ([]byte, error) { return slices.Concat(prefix, text), nil })
	}
}

// unpackFrame removes Glue's prefix and the compression behind it, and sets f.rest to the unpacked bytes. It does
// nothing if f is not compressed.
func (b *Body) unpackFrame(f *frame) error {
	// If the prefix came from a header, rest may begin within that header, and is then longer than Text.
	if !f.compressed || len(f.rest) > len(b.Text) {
		return nil
	}
	b.addPrefixLayer(f.rest)
	err := b.decompress("") // no declared encoding: zlib is recognised by its first bytes
	f.rest = b.Text
	return err
}

// readPrefixedJSON removes the prefix if a JSON object or list follows it, and reports whether it did. JSON needs no
// schema.
func (b *Body) readPrefixedJSON() bool {
	for _, f := range prefixFrames(b.Text) {
		trial := *b
		err := trial.unpackFrame(&f)
		if err == nil && bytes.IndexAny(f.rest, "{[") == 0 && json.Valid(f.rest) {
			trial.addPrefixLayer(f.rest)
			*b = trial
			return true
		}
	}
	return false
}

// isPrefixedJSON reports whether body is JSON behind the id of a schema.
func isPrefixedJSON(body []byte) bool { return (&Body{Text: body}).readPrefixedJSON() }

// readBySchemaID decodes a body that names its schema by an id, and reports whether it did. problem says why an
// apparent id led nowhere. That id may be a coincidence, so problem should be reported only if no other format reads
// the body.
func (b *Body) readBySchemaID(m *broker.Message) (read bool, problem error) {
	if b.readPrefixedJSON() {
		return true, nil
	}
	if len(b.Text) > maxBinaryBytes {
		return false, nil
	}
	for _, f := range framesOf(m, b.Text) {
		trial := *b
		if err := trial.unpackFrame(&f); err != nil {
			return false, err
		}
		read, err := trial.readRegistered(f)
		if !read {
			read = trial.readFrameWithFiles(m, f)
		}
		if read {
			*b = trial
			return true, nil
		}
		problem = cmp.Or(problem, err)
	}
	return false, problem
}

// readRegistered decodes a frame with the schema from the broker's registry. It returns false and no error if there is
// no registry.
func (b *Body) readRegistered(f frame) (read bool, err error) {
	if f.id.kind == glueIDKind {
		return false, fmt.Errorf("it needs the %s %s: add that schema's file to HOLDFAST_SCHEMAS", f.id.kind, f.id.value)
	}
	cache := registryOf(b.formats)
	if cache == nil {
		return false, nil
	}
	found, err := cache.lookUp(f.id)
	if err != nil {
		return false, fmt.Errorf("the schema registry, %s %s: %w", f.id.kind, f.id.value, err)
	}
	payload := f.rest
	if len(found) > 0 && found[0].descriptor != nil { // a protobuf file, of whose message types the frame selects one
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
	// schemasFor may also return a schema of the other format. Only those of protobuf have a descriptor.
	var protobuf []schema
	for _, s := range schemasFor(m, "protobuf") {
		if isType == nil || s.descriptor == nil {
			continue
		}
		// If the user or the message has named a type, it is tried even if the frame selects another.
		if s.confirmed || isType(s.descriptor) {
			protobuf = append(protobuf, s)
		}
	}
	if len(payload) > 0 && b.readPayload(payload, protobuf) {
		return true
	}
	// Avro without a prefix may begin with any bytes. So try the whole text first, and then what follows the supposed id.
	avro := slices.DeleteFunc(schemasFor(m, "Avro"), func(s schema) bool { return s.descriptor != nil })
	if len(f.rest) > 0 && (b.readPayload(b.Text, avro) || b.readPayload(f.rest, avro)) {
		return true
	}
	// An empty payload fits nearly any protobuf schema, so that reading comes last.
	return len(payload) == 0 && b.readPayload(payload, protobuf)
}

// readPayload decodes payload, which is the end of Text, with one of the candidates. If none fits, it changes nothing
// and returns false.
func (b *Body) readPayload(payload []byte, candidates []schema) bool {
	// payload is longer than Text if it begins within a prefix that came from a header.
	if len(payload) > min(len(b.Text), maxBinaryBytes) {
		return false
	}
	trial := *b
	trial.addPrefixLayer(payload)
	if err := trial.readWithOneOf(candidates, anyFormat); err != nil {
		return false
	}
	*b = trial
	return true
}

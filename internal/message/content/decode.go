package content

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

const (
	// maxDepth limits how deeply lists and objects may be nested. Deeper JSON can still be read, but not changed.
	maxDepth = 64
	// maxEnvelopes limits how many envelopes, such as that of SNS, may lie within each other.
	maxEnvelopes = 6
	// maxBinaryBytes limits a body in a binary format, because its tree takes many times as much memory.
	maxBinaryBytes = 1 << 20
)

var errTooDeep = fmt.Errorf("it is nested more than %d levels deep", maxDepth)

// Body is a decoded message body. It remembers the layers that were removed, so that an edit can be encoded again.
//
// It shows all values. To hide the private ones, decode with the method Message of package redact's Rules.
type Body struct {
	// Text is JSON, XML or other text. A binary format is shown as JSON. With a Problem, Text is as far as decoding
	// got.
	Text []byte
	// Problem says why the body, or a part of it, could not be read.
	Problem error
	// FieldProblem is set if single fields could not be read. The other fields can still be filtered, hidden and edited.
	FieldProblem error
	// Guessed is true if the names of fields come from a schema that fits the body, but that neither the message nor
	// the user has named. The names may then be wrong.
	Guessed bool

	layers       []layer          // from the outside in
	labelledJSON bool             // the content type says JSON; it is not consulted for a body that begins with {"
	formats      *formats.Formats // the message's, with its schemas
	guessedEntry string           // the FILE#NAME that would confirm a guessed schema

	tree     *Value // the values of a binary format, with the types that Text lacks; nil for a text format
	treeText []byte // the Text that was written from tree, to notice when a caller changes Text
}

// encoder puts a layer back around an edited text.
type encoder func([]byte) ([]byte, error)

// layer is one encoding that was removed from a body, such as gzip or Avro.
type layer struct {
	name   string
	encode encoder // nil if encoding would lose something
}

// Decode removes the compression, charset, binary format and envelope of a body. Plain JSON is neither parsed nor
// copied.
func Decode(m *broker.Message) Body { return decode(m, maxEnvelopes) }

func decode(m *broker.Message, envelopesLeft int) Body {
	b := Body{Text: m.Body, formats: m.Formats}
	// Some libraries store a failed message as a JSON string in Base64. json.Marshal of a []byte restores that form.
	if payload, encoded := dlqformat.Base64Payload(dlqformat.DeadLetter{Headers: m.Headers, Body: m.Body, Custom: m.Formats.Custom()}); encoded {
		b.addLayer("Base64", payload, func(text []byte) ([]byte, error) { return json.Marshal(text) })
	}
	isPlainJSON := startsAsJSON(b.Text) && utf8.Valid(b.Text)
	if !isPlainJSON { // a JSON object in UTF-8 is taken as it is, whatever the message declares
		format := declaredFormatOf(m)
		b.labelledJSON = strings.Contains(format.mediaType, "json")
		b.Problem = b.decompress(format.encodings)
		if len(b.Text) == 0 {
			b.readNamedProtobuf(m) // a protobuf message is empty if all its fields have their defaults
		} else if b.Problem == nil {
			b.Problem = b.decodeFormat(m, format)
		}
	}
	if b.Problem == nil {
		b.Problem = b.openEnvelope(envelopesLeft)
	}
	return b
}

// Unread returns the reason why Text may lack something that the body has, or nil if all of it was read.
func (b Body) Unread() error { return cmp.Or(b.Problem, b.FieldProblem) }

func startsAsJSON(text []byte) bool { return bytes.HasPrefix(text, []byte(`{"`)) }

// addLayer records that a layer was removed, and continues with text, which was inside it.
func (b *Body) addLayer(name string, text []byte, encode encoder) {
	b.Text = text
	b.layers = append(b.layers, layer{name, encode})
}

// decodeFormat decodes the binary format or the charset of Text, which is not empty and no longer compressed.
func (b *Body) decodeFormat(m *broker.Message, format declaredFormat) error {
	if m.Type == dlqformat.AMQP10Type && b.Text[0] == 0 { // each section of AMQP 1.0 begins with a zero
		if err := b.readAMQPValue(); err != nil || len(b.Text) == 0 {
			return err
		}
	}
	// A body may only seem to begin with a schema id, so a failed lookup does not end the search. If the other formats
	// fail too, the lookup's error is the more useful one.
	decoded, lookupErr := b.readBySchemaID(m)
	if decoded {
		return nil
	}
	if err := b.decodeUnprefixed(m, format); err != nil {
		return cmp.Or(lookupErr, err)
	}
	return nil
}

// decodeUnprefixed decodes a body without the id of a schema. If the content type names no binary format, it tries
// text, then MessagePack, and then the schemas from files.
func (b *Body) decodeUnprefixed(m *broker.Message, format declaredFormat) error {
	readDeclared := b.binaryReader(m, format.mediaType)
	if readDeclared == nil || json.Valid(b.Text) { // valid JSON wins over a binary content type
		b.decodeCharset(format.charset)
		if isPlainText(b.Text) {
			b.readNamedProtobuf(m) // protobuf may happen to be all printable
			return nil
		}
	}
	if len(b.Text) > maxBinaryBytes {
		return errors.New("it is binary and larger than 1 MiB")
	}
	if readDeclared != nil {
		return readDeclared()
	}
	if len(b.Text) > 1 && isMsgpackMapCode(b.Text[0]) {
		if err := b.readMsgpack(); err == nil {
			return nil
		}
	}
	if err := b.readWithSchema(m, anyFormat); err == nil {
		return nil
	}
	if bytes.HasPrefix(b.Text, []byte{magicNumericID, 0}) { // the high byte of a schema id is usually zero
		return errors.New("its format is unknown: if it begins with a schema id, set HOLDFAST_SCHEMA_REGISTRY or HOLDFAST_SCHEMAS")
	}
	return errors.New("its format is unknown")
}

// binaryReader returns the function that decodes the binary format that mediaType names, or nil if it names none.
func (b *Body) binaryReader(m *broker.Message, mediaType string) func() error {
	switch {
	case strings.Contains(mediaType, "msgpack"), strings.Contains(mediaType, "messagepack"):
		return b.readMsgpack
	case strings.Contains(mediaType, "avro"):
		return func() error { return b.readWithSchema(m, "Avro") }
	case strings.Contains(mediaType, "proto"):
		return func() error {
			err := b.readWithSchema(m, "protobuf")
			if err != nil {
				b.readRawProtobuf() // the fields can still be shown by their numbers
			}
			return err
		}
	}
	return nil
}

// decodeCharset converts Text to UTF-8 from the charset with this name. A byte order mark overrides the name, and an
// XML declaration supplies a missing one. The conversion is kept only if converting back gives the same bytes. Text
// must not be empty.
func (b *Body) decodeCharset(name string) {
	var bom []byte
	switch xmlDeclaration := xmlCharset.FindSubmatch(b.Text); {
	case bytes.HasPrefix(b.Text, bomUTF8):
		name = "utf-8"
		bom = bomUTF8
	case bytes.HasPrefix(b.Text, bomUTF16LE):
		name = "utf-16le"
		bom = bomUTF16LE
	case bytes.HasPrefix(b.Text, bomUTF16BE):
		name = "utf-16be"
		bom = bomUTF16BE
	case isPlainText(b.Text):
		return
	case name == "utf-16" && b.Text[0] == 0: // an ASCII character, with its high byte first
		name = "utf-16be"
	case name == "" && xmlDeclaration != nil:
		name = string(xmlDeclaration[1])
	}
	charset, err := htmlindex.Get(strings.Replace(name, "latin-", "latin", 1)) // the index knows latin1, but not latin-1
	if err != nil {
		return
	}
	encode := func(text []byte) ([]byte, error) {
		out, err := charset.NewEncoder().Bytes(text)
		return slices.Concat(bom, out), err
	}
	text, _ := charset.NewDecoder().Bytes(b.Text[len(bom):]) // after an error, the round trip below fails
	if again, _ := encode(text); bytes.Equal(again, b.Text) && isPlainText(text) {
		b.addLayer(name, text, encode)
	}
}

// Form names what was decoded, as in "gzip, MessagePack". It is empty if Text is the body itself.
func (b Body) Form() string {
	var names []string
	for _, l := range b.layers {
		names = append(names, l.name)
	}
	return strings.Join(names, ", ")
}

// Editable reports whether a changed Text can be encoded again without loss.
func (b Body) Editable() bool {
	return !slices.ContainsFunc(b.layers, func(l layer) bool { return l.encode == nil })
}

// encode puts all layers back around an edited text, from the inside out.
func (b Body) encode(text []byte) (_ []byte, err error) {
	for _, l := range slices.Backward(b.layers) {
		if l.encode == nil {
			return nil, fmt.Errorf("this body (%s) cannot be written from text without loss: encode it first, and give that file with --body", l.name)
		}
		if text, err = l.encode(text); err != nil {
			return nil, fmt.Errorf("the edited body cannot be written as %s: %w", l.name, err)
		}
	}
	return text, nil
}

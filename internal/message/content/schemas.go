package content

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// This file loads the user's schemas from the files in HOLDFAST_SCHEMAS, and chooses one for a body. Avro and protobuf
// do not store the names of fields, so a body can fit a wrong schema and get wrong names. A field that must be hidden
// could then show under another name. So a body counts as guessed unless the message or the user has named its schema.

// schema decodes one Avro type or one protobuf message type.
type schema struct {
	format, name string // format is "Avro" or "protobuf", and name is the type's full name
	// read decodes a body. files are the user's schemas, in which protobuf looks for the content of an Any.
	read func(body []byte, files []schema) (document, error)
	// entry is the FILE#NAME that confirms the schema in HOLDFAST_SCHEMAS.
	entry string
	// confirmed is true if somebody has named the schema: the user, as FILE#NAME, or the message.
	confirmed bool
	// namedByMessage is true if the message's type, content type or schema id names the schema. It is then used even if
	// it does not cover every field.
	namedByMessage bool
	// descriptor and types are nil for Avro.
	types      *dynamicpb.Types
	descriptor protoreflect.MessageDescriptor
}

// ErrGuessed says why fields cannot be hidden by name in a body whose schema was guessed.
var ErrGuessed = errors.New("its schema is a guess, so hidden fields may have other names: confirm it in HOLDFAST_SCHEMAS, as FILE#NAME")

// schemaSet is the type of [formats.Formats].Schemas.
type schemaSet struct {
	files            []schema                // see [WithSchemaFiles]
	registry         *schemaCache            // see [WithRegistry]; may be nil
	brokerRegistries map[string]*schemaCache // by the broker's name, because an id means something only in its own registry
}

func schemasOf(f *formats.Formats) schemaSet {
	all, _ := f.Get().Schemas.(schemaSet)
	return all
}

// attachTo returns a copy of f with these schemas.
func (all schemaSet) attachTo(f *formats.Formats) *formats.Formats {
	with := f.Get()
	with.Schemas = all
	return &with
}

// anyFormat selects the schemas of both Avro and protobuf.
const anyFormat = ""

// WithSchemaFiles returns f with the schemas of some files. list names Avro schemas and protobuf descriptor sets,
// separated as in $PATH. An entry FILE#NAME takes one type from a file, and confirms it.
func WithSchemaFiles(f *formats.Formats, list string) (*formats.Formats, error) {
	var all []schema
	for _, entry := range filepath.SplitList(list) {
		path, name, _ := strings.Cut(entry, "#")
		load := loadDescriptors
		if ext := strings.ToLower(filepath.Ext(path)); ext == ".avsc" || ext == ".json" {
			load = loadAvro
		}
		found, err := load(path)
		if err != nil {
			return f, fmt.Errorf("HOLDFAST_SCHEMAS: %q: %w", path, err)
		}
		found = slices.DeleteFunc(found, func(s schema) bool { return name != "" && s.name != name })
		if len(found) == 0 {
			return f, fmt.Errorf("HOLDFAST_SCHEMAS: %q names no message type", entry)
		}
		for _, s := range found {
			s.confirmed = name != ""
			s.entry = path + "#" + s.name
			all = append(all, s)
		}
	}
	set := schemasOf(f)
	set.files = all
	return set.attachTo(f), nil
}

// schemasFor returns the schemas, of any format, whose names are in the message's type or content type. If there are
// none, it returns all schemas of the given format.
func schemasFor(m *broker.Message, format string) []schema {
	var named, others []schema
	labels := m.Type + " " + propertyOrHeader(m, m.ContentType, "content-type")
	// Split into words, to find the name in a content type such as application/protobuf; proto="shop.Order".
	names := strings.FieldsFunc(labels, func(r rune) bool { return strings.ContainsRune(` ;="/`, r) })
	for _, s := range schemasOf(m.Formats).files {
		if slices.Contains(names, s.name) {
			s.confirmed = true
			s.namedByMessage = true
			named = append(named, s)
		} else if format == anyFormat || s.format == format {
			others = append(others, s)
		}
	}
	if len(named) > 0 {
		return named
	}
	return others
}

func (b *Body) readWithSchema(m *broker.Message, format string) error {
	return b.readWithOneOf(schemasFor(m, format), format)
}

// readWithOneOf decodes Text with the candidates that fit it, and fails if they read different values. format is the
// one that the content type declares, if any.
func (b *Body) readWithOneOf(candidates []schema, format string) error {
	var lastFit document
	var layerName, entry string
	var trusted bool   // a schema that fits is more than a guess
	var limitErr error // the body is too large or too deep, which is a better reason than "no schema fits"
	onlyOfDeclaredFormat := len(candidates) == 1 && format != anyFormat
	for _, s := range candidates {
		d, err := s.read(b.Text, schemasOf(b.formats).files)
		if overLimit(err) {
			limitErr = err
		}
		if err != nil || !s.fits(d, onlyOfDeclaredFormat) {
			continue
		}
		if lastFit.tree != nil {
			if agree := agreeAndPrune(d.tree, lastFit.tree); !agree {
				return fmt.Errorf("several schemas fit it: choose one in HOLDFAST_SCHEMAS, as FILE#NAME, such as %s or %s", entry, s.entry)
			}
		}
		lastFit = d
		layerName = s.format + " " + s.name
		entry = s.entry
		trusted = trusted || s.isTrustedFor(d)
	}
	if lastFit.tree == nil {
		return cmp.Or(limitErr, fmt.Errorf("HOLDFAST_SCHEMAS has no %s schema that fits it", format))
	}
	if b.Guessed = !trusted; b.Guessed {
		b.guessedEntry = entry
	}
	return b.addDocument(layerName, lastFit)
}

// agreeAndPrune reports whether a and b, which two schemas have read from one body, have the same values. An unset
// protobuf field does not count, since its value is only the schema's default. It removes such a field from a unless b
// has it with the same value.
func agreeAndPrune(a, b *Value) (agree bool) {
	if a.Kind != b.Kind || a.Text != b.Text {
		return false
	}
	if a.Kind != Object {
		return slices.EqualFunc(a.Children, b.Children, agreeAndPrune)
	}
	others := b.membersByName()
	a.Children = slices.DeleteFunc(a.Children, func(member *Value) bool { return member.unset && !unchanged(member, others[member.Name]) })
	for _, member := range a.Children {
		if other := others[member.Name]; other == nil || !agreeAndPrune(member, other) {
			return false
		}
		delete(others, member.Name)
	}
	for _, other := range others { // the members that only b has
		if !other.unset {
			return false
		}
	}
	return true
}

// fits reports whether s is a believable schema for d, which it has read. Nearly any protobuf body would fit if unknown
// fields were allowed. So they are allowed in two cases: the message names s, or the user has confirmed s and there is
// no other schema of the declared format.
func (s schema) fits(d document, onlyOfDeclaredFormat bool) bool {
	switch {
	case s.namedByMessage:
		return true
	case d.hasDamagedField:
		return false
	case d.hasUnknownField:
		return s.confirmed && onlyOfDeclaredFormat
	}
	return true
}

// isTrustedFor reports whether the names that s has given to the fields of d are more than a guess. The user's
// confirmation does not count if the body has a field that the schema lacks.
func (s schema) isTrustedFor(d document) bool {
	return s.namedByMessage || s.confirmed && !d.hasUnknownField
}

// readNamedProtobuf decodes a body that does not look binary, if the message names a protobuf type that fits it. A
// protobuf body may be all letters, and is empty if every field has its default.
func (b *Body) readNamedProtobuf(m *broker.Message) {
	named := slices.DeleteFunc(schemasFor(m, "protobuf"), func(s schema) bool {
		return !s.namedByMessage || s.descriptor == nil // without a descriptor, it is Avro
	})
	for i := range named {
		named[i].namedByMessage = false // the body may still be a text, so the schema must cover all of it
	}
	if len(named) > 0 && !b.labelledJSON && !looksLikeJSONOrXML(b.Text) {
		b.readPayload(b.Text, named) // if none fits, the body stays a text
	}
}

package content

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/holdfast-mq/holdfast/broker"
)

type schema struct {
	format, name string
	read         func(body []byte) (document, error)
	// chosen is true if the message or the user has named it.
	chosen bool
	// certain is true if the message has named it. Such a schema need not cover every field.
	certain bool
	// descriptor and types are nil for Avro.
	types      *dynamicpb.Types
	descriptor protoreflect.MessageDescriptor
}

// ErrGuessed says why fields cannot be hidden by name in a body whose schema was guessed.
var ErrGuessed = errors.New("its schema is a guess, so hidden fields may have other names: confirm it in HOLDFAST_SCHEMAS, as FILE#NAME")

var schemas atomic.Pointer[[]schema]

// LoadSchemas sets the schemas of this process from a list like $PATH of Avro schemas and protobuf descriptor sets.
// FILE#NAME takes one type from a file. An empty list changes nothing.
func LoadSchemas(list string) error {
	var all []schema
	for _, entry := range filepath.SplitList(list) {
		path, name, _ := strings.Cut(entry, "#")
		load := loadDescriptors
		if ext := strings.ToLower(filepath.Ext(path)); ext == ".avsc" || ext == ".json" {
			load = loadAvro
		}
		found, err := load(path)
		if err != nil {
			return fmt.Errorf("HOLDFAST_SCHEMAS: %q: %w", path, err)
		}
		found = slices.DeleteFunc(found, func(s schema) bool { return name != "" && s.name != name })
		if len(found) == 0 {
			return fmt.Errorf("HOLDFAST_SCHEMAS: %q names no message type", entry)
		}
		for _, s := range found {
			s.chosen = name != ""
			all = append(all, s)
		}
	}
	if len(all) > 0 {
		schemas.Store(&all)
	}
	return nil
}

// schemasFor returns the schemas that a message names, or else all of a format.
func schemasFor(m *broker.Message, format string) []schema {
	var named, others []schema
	names := strings.FieldsFunc(m.Type+" "+propertyOrHeader(m, m.ContentType, "content-type"), func(r rune) bool { return strings.ContainsRune(` ;="/`, r) })
	for _, s := range *cmp.Or(schemas.Load(), new([]schema)) {
		if slices.Contains(names, s.name) {
			s.chosen = true
			s.certain = true
			named = append(named, s)
		} else if format == "" || s.format == format {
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

func (b *Body) readWithOneOf(candidates []schema, format string) error {
	var found document
	var name string
	var chosen bool
	var limit error
	for _, s := range candidates {
		d, err := s.read(b.Text)
		if overLimit(err) {
			limit = err
		}
		if err != nil || !s.fits(d, len(candidates) == 1 && format != "") {
			continue
		}
		if found.tree != nil && !keepAgreed(d.tree, found.tree) {
			return errors.New("several schemas fit it: choose one in HOLDFAST_SCHEMAS, as FILE#NAME")
		}
		found = d
		name = s.format + " " + s.name
		chosen = chosen || s.certain || s.chosen && !d.unnamed
	}
	if found.tree == nil {
		return cmp.Or(limit, fmt.Errorf("HOLDFAST_SCHEMAS has no %s schema that fits it", format))
	}
	b.Guessed = !chosen
	return b.addDocument(name, found)
}

// keepAgreed reports whether two schemas read the same values from a body. It drops the defaults that they do not share.
func keepAgreed(a, b *Value) bool {
	if a.Kind != b.Kind || a.Text != b.Text {
		return false
	}
	if a.Kind != Object {
		return slices.EqualFunc(a.Children, b.Children, keepAgreed)
	}
	others := b.membersByName()
	a.Children = slices.DeleteFunc(a.Children, func(member *Value) bool { return member.unset && !unchanged(member, others[member.Name]) })
	for _, member := range a.Children {
		if other := others[member.Name]; other == nil || !keepAgreed(member, other) {
			return false
		}
		delete(others, member.Name)
	}
	for _, other := range others {
		if !other.unset {
			return false
		}
	}
	return true
}

// fits reports whether d is what s describes. Nearly any protobuf would fit if unknown fields were allowed, so they
// are only for the type that the message names, or for the only one that the user has chosen.
func (s schema) fits(d document, only bool) bool {
	return s.certain || !d.damaged && (!d.unnamed || s.chosen && only)
}

// readNamedProtobuf reads what does not look binary, if the message names its type: protobuf may be all letters, and
// is empty if every field has its default.
func (b *Body) readNamedProtobuf(m *broker.Message) bool {
	named := slices.DeleteFunc(schemasFor(m, "protobuf"), func(s schema) bool { return !s.certain || s.descriptor == nil })
	for i := range named {
		named[i].certain = false // it may still be a text, so the schema must cover all of it
	}
	return len(named) > 0 && !b.labelledJSON && !isDocument(b.Text) && b.readPayload(b.Text, named)
}

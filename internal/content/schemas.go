package content

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/holdfast-mq/holdfast/broker"
)

type schema struct {
	format, name string
	// read returns a body as JSON, or nil unless the schema accounts for all of it.
	read func(body []byte) ([]byte, encoder)
	// chosen is true if the message or the user has named it.
	chosen bool
	// descriptor is nil for Avro.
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
		if found = slices.DeleteFunc(found, func(s schema) bool { return name != "" && s.name != name }); len(found) == 0 {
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
	var text []byte
	var found layer
	var chosen bool
	for _, s := range candidates {
		read, encode := s.read(b.Text)
		if read == nil {
			continue
		}
		read, _ = marshal(jsonTree(read)) // the libraries vary their order and spacing
		if text != nil && !bytes.Equal(text, read) {
			return errors.New("several schemas fit it: choose one in HOLDFAST_SCHEMAS, as FILE#NAME")
		}
		text, found = read, layer{s.format + " " + s.name, encode}
		chosen = chosen || s.chosen
	}
	if text == nil {
		return fmt.Errorf("HOLDFAST_SCHEMAS has no %s schema that fits it", format)
	}
	b.Guessed = !chosen
	b.add(found.name, text, found.encode)
	return nil
}

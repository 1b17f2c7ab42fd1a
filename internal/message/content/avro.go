package content

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"unicode/utf8"
)

// This file reads Avro's binary encoding. It has no names or tags: the values follow each other in the order of the
// schema. An int or a long is a zigzag varint. Strings and bytes begin with their length, and a union with the index of
// its branch. An enum is the index of its symbol. Lengths and indexes are written as longs.

const (
	// avroSingleObject is the marker of Avro's single-object encoding. A fingerprint of 8 bytes follows it.
	avroSingleObject            = "\xc3\x01"
	avroSingleObjectPrefixBytes = len(avroSingleObject) + 8
)

// readWithOptionalPrefix reads a body of the type t. If that fails, it tries again behind a prefix that identifies the
// schema.
func (t *avroType) readWithOptionalPrefix(body []byte) (document, error) {
	d, err := t.read(nil, body)
	switch {
	case err == nil:
		return d, nil
	case len(body) > idPrefixBytes && body[0] == magicNumericID: // a schema registry's id
		return t.read(body[:idPrefixBytes], body[idPrefixBytes:])
	case len(body) > avroSingleObjectPrefixBytes && bytes.HasPrefix(body, []byte(avroSingleObject)):
		return t.read(body[:avroSingleObjectPrefixBytes], body[avroSingleObjectPrefixBytes:])
	}
	return d, err
}

// read decodes body, which the type t must use up entirely. prefix has the bytes that stood before body, and is written
// again before an edit.
func (t *avroType) read(prefix, body []byte) (document, error) {
	r := avroReader{rest: string(body)}
	tree := r.value(t, 0)
	if r.err != nil || r.rest != "" {
		return document{}, cmp.Or(r.err, errSchemaMismatch)
	}
	write := func(edited *Value) ([]byte, error) {
		w := avroWriter{out: bytes.Clone(prefix)}
		err := w.value(t, tree, edited, 0)
		return w.out, err
	}
	return document{tree: tree, write: write, hasUnreadable: r.hasUnreadable}, nil
}

// avroReader reads one value after another. It keeps its first error in err, and after that its results mean nothing.
type avroReader struct {
	valueCounter
	rest          string // the bytes that are not read yet
	err           error
	hasUnreadable bool // a value is of the kind Unreadable

	// textBytes is the size of all texts so far. It needs a limit of its own, because a decimal of one byte may be
	// printed with a thousand places.
	textBytes int
}

// require records that the body does not fit its schema, unless ok. It reports whether the reader is still without an
// error.
func (r *avroReader) require(ok bool) bool {
	if !ok {
		r.err = cmp.Or(r.err, errSchemaMismatch)
	}
	return r.err == nil
}

func (r *avroReader) take(n int64) string {
	if !r.require(n >= 0 && n <= int64(len(r.rest))) {
		return ""
	}
	data := r.rest[:n]
	r.rest = r.rest[n:]
	return data
}

func (r *avroReader) long() int64 {
	n, size := binary.Varint([]byte(r.rest[:min(len(r.rest), binary.MaxVarintLen64)]))
	r.require(size > 0)
	r.take(int64(size))
	return n
}

// sized reads a length, and then that many bytes.
func (r *avroReader) sized() string { return r.take(r.long()) }

// littleEndian reads an unsigned integer of size bytes.
func (r *avroReader) littleEndian(size int64) uint64 {
	var data [8]byte
	copy(data[:], r.take(size))
	return binary.LittleEndian.Uint64(data[:])
}

// index reads the index of one of count branches or symbols, and reports whether it is valid.
func (r *avroReader) index(count int) (int64, bool) {
	i := r.long()
	return i, r.require(i >= 0 && i < int64(count))
}

func (r *avroReader) value(t *avroType, depth int) *Value {
	r.err = cmp.Or(r.err, r.countValue(depth))
	if r.textBytes > maxDecodedBytes {
		r.err = errTooLong
	}
	var branch string
	if t.kind == "union" {
		if i, ok := r.index(len(t.branches)); ok {
			t = t.branches[i]
			branch = t.name
		}
	}
	if r.err != nil {
		return nullValue()
	}
	restBefore := r.rest
	v := r.nonUnionValue(t, depth)
	v.raw = restBefore[:len(restBefore)-len(r.rest)]
	if v.Kind != Null { // a path cannot name the branch null
		v.Branch = branch
	}
	r.textBytes += len(v.Text)
	r.hasUnreadable = r.hasUnreadable || v.Kind == Unreadable
	return v
}

func (r *avroReader) nonUnionValue(t *avroType, depth int) *Value {
	switch t.kind {
	case "record":
		v := &Value{Kind: Object}
		for _, field := range t.fields {
			v.addMember(field.name, r.value(field.fieldType, depth+1))
		}
		return v
	case "array":
		return r.blocks(List, t.items, depth)
	case "map":
		v := r.blocks(Object, t.items, depth)
		v.keepLastMembers()
		return v
	}
	return r.scalar(t)
}

func (r *avroReader) scalar(t *avroType) *Value {
	switch t.kind {
	case "boolean":
		b := r.littleEndian(1)
		r.require(b <= 1)
		return boolValue(b == 1)
	case "int", "long":
		return t.integerValue(r.long())
	case "float":
		bits := uint32(r.littleEndian(4))
		return floatValue(float64(math.Float32frombits(bits)), 32)
	case "double":
		return floatValue(math.Float64frombits(r.littleEndian(8)), 64)
	case "string":
		return stringValue(replaceInvalidUTF8(r.sized()))
	case "bytes":
		return t.bytesValue(r.sized())
	case "fixed":
		return t.bytesValue(r.take(int64(t.size)))
	case "enum":
		if i, ok := r.index(len(t.symbols)); ok {
			return stringValue(t.symbols[i])
		}
	}
	r.require(t.kind == "null") // null takes no bytes, and any other kind is unknown here
	return nullValue()
}

// replaceInvalidUTF8 replaces invalid UTF-8 with U+FFFD, as Java does when it reads a string.
func replaceInvalidUTF8(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	return string([]rune(text))
}

// blocks reads an array as a List, or a map as an Object. Both are a series of blocks, each with a count and that many
// items. A count of 0 ends the series.
func (r *avroReader) blocks(kind Kind, items *avroType, depth int) *Value {
	v := &Value{Kind: kind}
	for n := r.long(); n != 0 && r.err == nil; n = r.long() {
		if n < 0 { // a negative count is followed by the block's size in bytes, which is not needed here
			n = -n
			r.long()
		}
		for ; n > 0 && r.err == nil; n-- {
			var name string
			if kind == Object {
				name = r.sized()
				r.require(utf8.ValidString(name))
			}
			v.addMember(name, r.value(items, depth+1))
		}
	}
	return v
}

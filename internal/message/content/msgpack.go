package content

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// This file reads MessagePack into a tree, and encodes an edited tree again. Each value begins with one byte, its code,
// which gives its type. MessagePack has types that JSON lacks, such as bytes, times, two sizes of float, and keys that
// are not strings. So the writer looks at the original's code to give an edited value the same type.

// msgpackReader uses the library for single values, but walks maps and arrays itself. The library has no limit on their
// depth, and allocates an array of whatever length the body claims.
type msgpackReader struct {
	valueCounter
	*msgpack.Decoder
	data          string            // the whole body
	in            *strings.Reader   // the Decoder's position in data
	keys          map[*Value]string // for each member whose key is not a UTF-8 string, the key's original bytes
	hasUnreadable bool              // a value is of the kind Unreadable
}

func isMsgpackMapCode(code byte) bool {
	return msgpcode.IsFixedMap(code) || code == msgpcode.Map16 || code == msgpcode.Map32
}

func (b *Body) readMsgpack() error {
	r := msgpackReader{data: string(b.Text), keys: map[*Value]string{}}
	r.in = strings.NewReader(r.data)
	r.Decoder = msgpack.NewDecoder(r.in)
	tree, err := r.value(0)
	switch {
	case overLimit(err):
		return err
	case err != nil || r.in.Len() > 0:
		return errors.New("it cannot be read as MessagePack")
	}
	write := func(edited *Value) ([]byte, error) {
		w := &msgpackWriter{keys: r.keys, removed: map[string][]*Value{}}
		w.collectRemoved(tree, edited)
		w.Encoder = msgpack.NewEncoder(&w.out)
		err := w.value(tree, edited)
		return w.out.Bytes(), err
	}
	return b.addDocument("MessagePack", document{tree: tree, write: write, hasUnreadable: r.hasUnreadable})
}

func (r *msgpackReader) offset() int { return len(r.data) - r.in.Len() }

func (r *msgpackReader) value(depth int) (v *Value, err error) {
	start := r.offset()
	code, err := r.PeekCode()
	limitErr := r.countValue(depth)
	if err := cmp.Or(err, limitErr); err != nil {
		return nil, err
	}
	switch {
	case isMsgpackMapCode(code):
		v, err = r.object(depth)
	case msgpcode.IsFixedArray(code), code == msgpcode.Array16, code == msgpcode.Array32:
		v, err = r.list(depth)
	case msgpcode.IsExt(code):
		v, err = r.extension()
	default:
		v, err = r.scalar(code)
	}
	if err != nil {
		return nil, err
	}
	v.raw = r.data[start:r.offset()]
	return v, nil
}

func (r *msgpackReader) scalar(code byte) (*Value, error) {
	value, err := r.DecodeInterfaceLoose()
	switch v := value.(type) {
	case bool:
		return boolValue(v), err
	case int64:
		return intValue(v), err
	case uint64:
		return uintValue(v), err
	case float64:
		return msgpackFloat(v, code), err
	case string: // the library also returns bytes as a string
		if !utf8.ValidString(v) {
			v = base64.StdEncoding.EncodeToString([]byte(v))
		}
		return stringValue(v), err
	}
	return nullValue(), err
}

// msgpackFloat returns the value of a float with this code. For one of 32 bits, [Value.Encoded] has the longer text
// that a program prints after widening it to 64.
func msgpackFloat(f float64, code byte) *Value {
	v := floatValue(f, 64)
	if code == msgpcode.Float {
		widened := v.Text
		v = floatValue(f, 32)
		v.Encoded = widened
	}
	if v.Kind == Number && !strings.ContainsAny(v.Text, ".e") { // without a point, an edit would write it as an integer
		v.Text += ".0"
	}
	return v
}

// extension reads a value of an extension type. It knows the timestamp, which MessagePack itself defines. The other
// types belong to applications, and are Unreadable.
func (r *msgpackReader) extension() (*Value, error) {
	const timestampType = -1
	start := r.offset()
	kind, size, err := r.DecodeExtHeader()
	if err != nil || size < 0 || size > r.in.Len() {
		return nil, errSchemaMismatch
	}
	data := r.data[r.offset():][:size]
	_, _ = r.in.Seek(int64(size), io.SeekCurrent) // it is within the data
	var at time.Time
	if kind == timestampType {
		if err := msgpack.Unmarshal([]byte(r.data[start:r.offset()]), &at); err == nil {
			return stringValue(at.UTC().Format(time.RFC3339Nano)), nil
		}
	}
	r.hasUnreadable = true
	return unreadableValue(data), nil
}

func (r *msgpackReader) list(depth int) (*Value, error) {
	v := &Value{Kind: List}
	n, err := r.DecodeArrayLen()
	for range n {
		item, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		v.Children = append(v.Children, item)
	}
	return v, err
}

func (r *msgpackReader) object(depth int) (*Value, error) {
	v := &Value{Kind: Object}
	n, err := r.DecodeMapLen()
	for range n {
		// A key may itself be a map, and its JSON is then the member's name. Keys within keys would double the escapes
		// in that name at each level. So a key is read at a depth that leaves it at most one more level.
		key, err := r.value(max(depth+1, maxDepth-1))
		if err != nil {
			return nil, err
		}
		member, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		if !msgpcode.IsString(key.raw[0]) || isShownInBase64(key) {
			r.keys[member] = key.raw
		}
		v.addMember(key.String(), member)
	}
	return v, err
}

// isShownInBase64 reports whether v, a string or bytes, was converted to Base64 because it is not UTF-8. An unconverted
// value is recognised by its raw bytes, which are a header followed by the Text itself.
func isShownInBase64(v *Value) bool { return !strings.HasSuffix(v.raw, v.Text) }

// msgpackWriter encodes an edited tree. In its methods, now is the value to write, and was is that value before the
// edit, or nil. An unchanged value keeps its bytes, and a changed one keeps its type where JSON cannot say which it is.
type msgpackWriter struct {
	*msgpack.Encoder
	out     bytes.Buffer
	keys    map[*Value]string   // from the reader
	removed map[string][]*Value // the original values that the edit has removed from their position, by their JSON
}

func (w *msgpackWriter) value(was, now *Value) error {
	if unchanged(was, now) {
		w.out.WriteString(was.raw)
		return nil
	}
	was = cmp.Or(was, &Value{raw: string([]byte{msgpcode.Nil})}) // a new value counts as a former nil
	switch now.Kind {
	case Object:
		if err := w.EncodeMapLen(len(now.Children)); err != nil {
			return err
		}
		return w.children(was, now)
	case List:
		if err := w.EncodeArrayLen(len(now.Children)); err != nil {
			return err
		}
		return w.children(was, now)
	case Bool:
		return w.EncodeBool(now.Text == "true")
	case Number:
		return w.number(was, now)
	case String:
		return w.text(was, now.Text)
	}
	return w.EncodeNil()
}

func (w *msgpackWriter) children(was, now *Value) error {
	for i, former := range formerChildren(was, now) {
		child := now.Children[i]
		if key, ok := w.keys[former]; ok {
			w.out.WriteString(key)
		} else if now.Kind == Object {
			_ = w.EncodeString(child.Name) // writing to a buffer cannot fail
		}
		if former == nil || former.Kind == Null {
			moved := w.takeRemoved(child) // the new value may have been renamed or moved here
			former = cmp.Or(moved, former)
		}
		if err := w.value(former, child); err != nil {
			return inField(cmp.Or(child.Name, strconv.Itoa(i)), err)
		}
	}
	return nil
}

// collectRemoved fills w.removed. An edit that renames or moves a value seems to remove it and add a new one. The new
// value then finds its original in w.removed, and keeps a type such as bytes or a time.
func (w *msgpackWriter) collectRemoved(was, now *Value) {
	stays := map[*Value]bool{}
	for i, former := range formerChildren(was, now) {
		if former == nil {
			continue
		}
		// A value also counts as removed if a new object has taken its position, since it may have moved into that
		// object.
		child := now.Children[i]
		if becameObject := child.Kind == Object && former.Kind != Object; !becameObject {
			stays[former] = true
			w.collectRemoved(former, child)
		}
	}
	for _, child := range was.Children {
		if !stays[child] {
			text := string(child.JSON())
			w.removed[text] = append(w.removed[text], child)
		}
	}
}

// takeRemoved takes out of w.removed a value with the same JSON as now, and returns it. It returns nil if there is
// none.
func (w *msgpackWriter) takeRemoved(now *Value) *Value {
	text := string(now.JSON())
	equal := w.removed[text]
	if len(equal) == 0 {
		return nil
	}
	w.removed[text] = equal[1:]
	return equal[0]
}

func (w *msgpackWriter) number(was, now *Value) error {
	switch code := was.raw[0]; {
	case code == msgpcode.Float:
		f, err := now.asFloat(32)
		return cmp.Or(err, w.EncodeFloat32(float32(f)))
	case strings.ContainsAny(now.Text, ".eE"):
		f, err := now.asFloat(64)
		return cmp.Or(err, w.EncodeFloat64(f))
	case now.Text[0] == '-':
		n, err := now.asInt(64)
		return cmp.Or(err, w.EncodeInt(n))
	}
	n, err := now.asUint(64)
	return cmp.Or(err, w.EncodeUint(n))
}

// text writes an edited string. JSON shows times and bytes as strings too, so the original's code decides the type.
func (w *msgpackWriter) text(was *Value, text string) error {
	switch code := was.raw[0]; {
	case was.Kind == Unreadable:
		return errUnreadableEdit
	case msgpcode.IsExt(code):
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return errors.New("it must be written like 2026-12-17T08:30:00Z")
		}
		return w.EncodeTime(at)
	case msgpcode.IsBin(code) && isShownInBase64(was):
		data, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return fmt.Errorf("it must be Base64: %w", err)
		}
		return w.EncodeBytes(data)
	case msgpcode.IsBin(code):
		return w.EncodeBytes([]byte(text))
	}
	return w.EncodeString(text)
}

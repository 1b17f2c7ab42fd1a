package content

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// msgpackReader walks the containers itself, since the library limits neither their depth nor their stated size.
type msgpackReader struct {
	*msgpack.Decoder
	lossy bool // it has met a value that JSON has no type for
}

func isMsgpackMap(c byte) bool {
	return msgpcode.IsFixedMap(c) || c == msgpcode.Map16 || c == msgpcode.Map32
}

func (b *Body) readMsgpack() error {
	in := bytes.NewReader(b.Text)
	r := msgpackReader{Decoder: msgpack.NewDecoder(in)}
	tree, err := r.value(0)
	text, invalid := marshal(tree)
	switch {
	case errors.Is(err, errTooDeep):
		return err
	case err != nil || invalid != nil || in.Len() > 0:
		return errors.New("it cannot be read as MessagePack")
	case r.lossy:
		b.add("MessagePack", text, nil)
	default:
		b.add("MessagePack", text, writeMsgpack)
	}
	return nil
}

func (r *msgpackReader) value(depth int) (any, error) {
	switch c, err := r.PeekCode(); {
	case err != nil:
		return nil, err
	case depth > maxDepth:
		return nil, errTooDeep
	case isMsgpackMap(c):
		return r.object(depth)
	case msgpcode.IsFixedArray(c), c == msgpcode.Array16, c == msgpcode.Array32:
		list := []any{}
		n, err := r.DecodeArrayLen()
		for ; n > 0 && err == nil; n-- {
			var item any
			item, err = r.value(depth + 1)
			list = append(list, item)
		}
		return list, err
	case msgpcode.IsBin(c), msgpcode.IsExt(c):
		r.lossy = true
	}
	return r.scalar()
}

func (r *msgpackReader) scalar() (any, error) {
	value, err := r.DecodeInterfaceLoose()
	switch v := value.(type) {
	case string:
		if !utf8.ValidString(v) {
			r.lossy, value = true, []byte(v)
		}
	case float64:
		text := strconv.FormatFloat(v, 'f', -1, 64)
		if !strings.Contains(text, ".") { // it stays a float in an edit
			text += ".0"
		}
		value = json.Number(text)
	}
	return value, err
}

func (r *msgpackReader) object(depth int) (any, error) {
	members := map[string]any{}
	n, err := r.DecodeMapLen()
	for ; n > 0 && err == nil; n-- {
		var key any
		if key, err = r.value(depth + 1); err == nil {
			_, isText := key.(string)
			r.lossy = r.lossy || !isText
			members[fmt.Sprint(key)], err = r.value(depth + 1)
		}
	}
	return members, err
}

func writeMsgpack(text []byte) ([]byte, error) {
	tree, err := nativeNumbers(jsonTree(text))
	if err = cmp.Or(CheckJSON(text), err); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	e := msgpack.NewEncoder(&out)
	e.UseCompactInts(true)
	err = e.SetSortMapKeys(true).Encode(tree)
	return out.Bytes(), err
}

func nativeNumbers(tree any) (_ any, err error) {
	switch v := tree.(type) {
	case json.Number:
		if strings.ContainsAny(string(v), ".eE") {
			return v.Float64()
		}
		if v[0] == '-' {
			return v.Int64()
		}
		return strconv.ParseUint(string(v), 10, 64)
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], err = nativeNumbers(v[i])
		}
	case map[string]any:
		for name := range v {
			if v[name], err = nativeNumbers(v[name]); err != nil {
				break
			}
		}
	}
	return tree, err
}

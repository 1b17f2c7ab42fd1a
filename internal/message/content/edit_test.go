package content

import (
	"bytes"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestEdit_of_MessagePack_keeps_the_types_that_JSON_lacks(t *testing.T) {
	body := "\x85\xa1z\xc4\x04Oslo\x07\xca\x3d\xcc\xcc\xcd\xa1t\xd6\xff\x00\x00\x00\x01\xa1e\xd4\x05x\xa1n\xcd\x00\x01"
	wantEditable(t, &broker.Message{Body: []byte(body)}, `{"z":"Oslo","7":0.1,"t":"1970-01-01T00:00:01Z","e":"eA==","n":1}`)
}

func TestEdit_is_refused_if_it_cannot_be_encoded(t *testing.T) {
	text := []byte(`{"qty":1}`)
	for _, c := range []struct {
		kind, body string
		refused    bool
	}{
		{"", "\x00\x00\x00\x00\x09\x02", true},
		{"application/avro", "\x02", true},
		{"", "\x04ab\x00", true},
		{"application/json", "\x00\x01", false},
		{"", "{\"city\":\"K\xf6ln\"}", false},
		{"", `{"qty":`, false},
	} {
		m := &broker.Message{ContentType: c.kind, Body: []byte(c.body)}
		if _, err := Encode(m, text, nil); (err != nil) != c.refused || (CheckEncoded(m, text, nil) != nil) != c.refused {
			t.Errorf("%q: %v", c.body, err)
		}
	}
}

func FuzzJSONTree(f *testing.F) {
	f.Add([]byte(` {"a\\":[1e3, -0.10,true,null,{}],"b":1, "b":"\ud83d\u00e9\""}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		tree, err := parseFirstJSON(text)
		if err != nil {
			return
		}
		if want, _ := marshalWithoutHTMLEscapes(decodeGenericJSON(text)); !bytes.Equal(tree.appendJSON(nil, true), want) {
			t.Errorf("it reads as %s, not %s", tree, want)
		}
	})
}

func TestEdit_in_another_charset_is_not_sent_as_it_is(t *testing.T) {
	for _, text := range []string{"{\"a\":\"K\xf6ln\"}", "\xff\xfe{\x00}\x00"} {
		if got, err := Encode(&broker.Message{Body: []byte("\x81\xa1a\x01")}, []byte(text), nil); err == nil {
			t.Errorf("MessagePack is replaced with %q", got)
		}
	}
}

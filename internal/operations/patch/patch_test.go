package patch

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

var hidden = redact.New([]string{"tenant"}, []string{"iban", "customer.email"})

func apply(m *broker.Message, changes string) (*broker.Message, error) {
	p, err := Parse(strings.Split(changes, "; "))
	if err != nil {
		return nil, err
	}
	edited, err := p.Apply(&broker.Stored{Message: m}, hidden)
	if err != nil {
		return nil, err
	}
	return edited.Message, nil
}

// A result that begins with ! is a part of the error.
var bodies = []struct{ body, changes, want string }{
	{`{ "id": 9007199254740993, "n": 1.10, "s":"\u00e9", "c": "eur" }`, "body.c=EUR", `{ "id": 9007199254740993, "n": 1.10, "s":"\u00e9", "c": "EUR" }`},
	{`{"zip":"1","id":1}`, "body.zip=10115; body.id=18446744073709551615", `{"zip":"10115","id":18446744073709551615}`},
	{`{"a":null}`, `body.a=1; body.b=007; body.c:={}; body.c.d=x"y`, `{"a":1,"b":"007","c":{"d":"x\"y"}}`},
	{`{"a":"1"}`, "body.a:=1", `{"a":1}`},
	{`{"a":1,"A":2,"a":3,"B":4}`, "body.a=0; body.b=0", `{"a":0,"A":2,"a":0,"B":0}`},
	{`{"l":[{"q":1},{}]}`, "body.l.q=2; body.l.1.q=3; rename body.l.*.q=n", `{"l":[{"n":2},{"n":3}]}`},
	{`{"a":1, "b":[1,2], "c":3, "c":4}`, "remove body.c; remove body.a; remove body.b.0", `{"b":[2]}`},
	{`{"a.b":1}`, "remove body.a.b", `{}`},
	{`{"new":null,"old":1}`, "rename body.old=body.new", `{"new":1}`},
	{`{"TopicArn":"t","Message":"{\"c\":1}"}`, "body.Message.c=2", `{"TopicArn":"t","Message":"{\"c\":2}"}`},
	{`{"iban":"DE1","a":1}`, "rename body.a=b; body.iban=DE2", `{"iban":"DE2","b":1}`},
	{`<o xmlns:x="u"><!-- c --><x:t c='eur'>1</x:t></o>`, "body.t.c=E'R; body.o.t=<2; body.n=é", `<o xmlns:x="u"><!-- c --><x:t c='E&#39;R'>&lt;2</x:t><x:n>&#233;</x:n></o>`},
	{`<o a="1" b="2"><l><q/></l><l><q>1</q></l></o>`, "remove body.a; rename body.b=c; body.l.0.q=5; rename body.l.q=n", `<o c="2"><l><n>5</n></l><l><n>1</n></l></o>`},
	{`<o><a xsi:nil="true"/><b>1</b></o>`, "body.a=1; remove body.b", `<o><a>1</a></o>`},

	{`{"a":"3","b":" -007.50","c":"9007199254740993"}`, "convert body.a=number; convert body.b=number; convert body.c=number", `{"a":3,"b":-7.50,"c":9007199254740993}`},
	{`{"l":[{"q":"0"},{"q":2},{"q":null},{"q":["1"]},{"q":[]}]}`, "convert body.l.q=number", `{"l":[{"q":0},{"q":2},{"q":null},{"q":[1]},{"q":[]}]}`},
	{`{"a":1.10,"b":"True","c":0}`, "convert body.a=text; convert body.b=boolean; convert body.c=boolean", `{"a":"1.10","b":true,"c":false}`},
	{`{"a":"1,234"}`, "convert body.a=number", "!not a number"},
	{`{"a":""}`, "convert body.a=number", "!not a number"},
	{`{"a":"no"}`, "convert body.a=boolean", "!not true"},
	{`{"a":{}}`, "convert body.a=text", "!is an object"},
	{`{"a":1}`, "convert body.a=date", "!number, text or boolean"},
	{`<o><a>1</a></o>`, "convert body.a=number", "!no types"},

	{`{"z":1.10, "a":{"c":2}}`, "move body.z=body.a.zip", `{"a":{"c":2,"zip":1.10}}`},
	{` {"a":{"z":[1, 2]}} `, "move body.a.z=body.z", ` {"a":{},"z":[1, 2]} `},
	{`{"a":"x","n":null}`, "move body.a=body.a.b.c; move body.a.b=body.n.b", `{"n":{"b":{"c":"x"}},"a":{}}`},
	{`{"l":[{"s":1},{},{"s":2,"p":{}}]}`, "move body.l.s=body.l.p.s", `{"l":[{"p":{"s":1}},{},{"p":{"s":2}}]}`},
	{`{"l":[{"s":1},{}]}`, "move body.l.0.s=body.l.1.s", `{"l":[{},{"s":1}]}`},
	{"\x82\xa1z\xc4\x01\xff\xa1a\x80", "move body.z=body.a.z", "\x81\xa1a\x81\xa1z\xc4\x01\xff"},
	{`<o><z k="1">2</z><a/></o>`, "move body.z=body.o.a.b.y", `<o><a><b><y k="1">2</y></b></a></o>`},
	{`<o><l><p></p><s/></l><l><s>1</s></l></o>`, "move body.l.s=body.l.p.s", `<o><l><p><s/></p></l><l><p><s>1</s></p></l></o>`},
	{`{"z":1,"a":{"z":2}}`, "move body.z=body.a.z", "!already has"},
	{`{"z":1,"a":2}`, "move body.z=body.a.z", "!lacks the object"},
	{`{"l":[{"s":1},{"s":2}]}`, "move body.l.s=body.s", "!several"},
	{`{"a":1}`, "move body.z=body.b.z", "!no such field"},
	{`{"a":1}`, "move body.a=header.a", "!both whole paths"},
	{`{"customer":{"email":"a@b"}}`, "move body.customer.email=body.email", "!reveal"},
	{`<o><z/><a xmlns="u"/></o>`, "move body.z=body.a.z", "!namespace"},

	{`{"a":1}`, "body.a=x", "!must be a number"},
	{`{"a":{}}`, "body.a=x", "!must be an object"},
	{`{"a":1}`, "remove body.b", "!no such field"},
	{`{"a":1}`, "body.b.c=1", "!lacks the object"},
	{`{"a":1,"b":2}`, "rename body.a=b", "!already has"},
	{`{"a":1} {"a":2}`, "body.a=3", "!not valid JSON"},
	{``, "body.a=3", "!no fields"},
	{`<o><a><b/></a></o>`, "body.a=1", "!is an object"},
	{`<o><a/></o>`, "rename body.a=b c", "!not valid in XML"},
	{`{"iban":"DE1"}`, "rename body.iban=x", "!reveal"},
	{`{"customer":{"email":"a@b"}}`, "rename body.customer=c", "!reveal"},
	{`{"headers":{"Authorization":"x"}}`, "rename body.headers=h", "!reveal"},
	{`<o iban="DE1"/>`, "rename body.iban=x", "!reveal"},
	{`{"body_encoding":"base64","body":"eyJpYmFuIjoiREUxIn0="}`, "remove body.body_encoding", "!reveal"},

	{`{}`, "currency=EUR", "!write it like"},
	{`{}`, "body.a = 1", "!no space"},
	{`{}`, "body.=1", "!name a field"},
	{`{}`, "body.a:=x", "!JSON must follow"},
	{`{}`, "body.a=(hidden)", "!in the place of a value"},
	{`{}`, "rename body.a=header.a", "!stays where it is"},
	{`{}`, "header.X-Holdfast-Replays=0", "!own headers"},
}

func TestApply_changes_only_what_is_named(t *testing.T) {
	for _, c := range bodies {
		m := &broker.Message{Body: []byte(c.body)}
		edited, err := apply(m, c.changes)
		switch refusal, refused := strings.CutPrefix(c.want, "!"); {
		case refused != (err != nil), refused && !strings.Contains(err.Error(), refusal):
			t.Errorf("%s on %s: got the error %v, want %s", c.changes, c.body, err, c.want)
		case !refused && string(edited.Body) != c.want, string(m.Body) != c.body:
			t.Errorf("%s on %s: got %s, want %s", c.changes, m.Body, edited.Body, c.want)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestApply_keeps_compression_and_the_type_of_a_renamed_value(t *testing.T) {
	at := time.Unix(1_800_000_000, 0)
	var body bytes.Buffer
	w := gzip.NewWriter(&body)
	must(t, msgpack.NewEncoder(w).Encode(map[string]any{"at": at, "raw": []byte{0xff}}))
	must(t, w.Close())
	edited, err := apply(&broker.Message{Body: body.Bytes(), ContentEncoding: "gzip", ContentType: "application/msgpack"}, "rename body.at=when; rename body.raw=data")
	must(t, err)
	r, err := gzip.NewReader(bytes.NewReader(edited.Body))
	must(t, err)
	plain, err := io.ReadAll(r)
	must(t, err)
	var got map[string]any
	must(t, msgpack.Unmarshal(plain, &got))
	if want := (map[string]any{"when": at, "data": []byte{0xff}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestApply_changes_headers(t *testing.T) {
	m := &broker.Message{Headers: map[string]any{"Version": int32(1), "tenant": "acme", "old": true}}
	edited, err := apply(m, "header.version=2; remove header.tenant; rename header.old=new; header.id:=9007199254740993")
	must(t, err)
	if want := (map[string]any{"Version": int32(2), "new": true, "id": int64(9007199254740993)}); !reflect.DeepEqual(edited.Headers, want) {
		t.Errorf("got %v, want %v", edited.Headers, want)
	}
	for changes, want := range map[string]string{"rename header.tenant=t": "reveal", "header.version=x": "type", "remove header.x": "no such"} {
		if _, err := apply(m, changes); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", changes, err, want)
		}
	}
}

func TestLines_lack_hidden_values(t *testing.T) {
	p, err := Parse([]string{"body.a.IBAN=s3", `body.customer:={"email":"s3"}`, "header.authorization=s3", "body.c=EUR"})
	must(t, err)
	if got := strings.Join(p.Lines(hidden, true), ", "); strings.Contains(got, "s3") || !strings.Contains(got, "set body.c=EUR") {
		t.Error(got)
	}
}

func FuzzApply(f *testing.F) {
	for _, c := range bodies {
		f.Add(c.body, c.changes)
	}
	f.Fuzz(func(t *testing.T, body, changes string) {
		edited, err := apply(&broker.Message{Body: []byte(body)}, changes)
		if err == nil && json.Valid([]byte(body)) && !json.Valid(edited.Body) {
			t.Errorf("%s is not JSON", edited.Body)
		}
	})
}

func TestApply_converts_a_header(t *testing.T) {
	m, err := apply(&broker.Message{Headers: map[string]any{"n": []byte("3"), "s": int32(4)}}, "convert header.n=number; convert header.s=text")
	if err != nil || m.Headers["n"] != int64(3) || m.Headers["s"] != "4" {
		t.Errorf("%+v, %v", m, err)
	}
}

func TestAnEditStaysInsideTheWrappedMessage(t *testing.T) {
	const wrapper = `{"originalQueue":"w","error":"bad","originalMessage":{"qty":"3","zip":"1"}}`
	for _, tc := range []struct{ body, changes, refusal string }{
		{wrapper, "move body.originalMessage.zip=body.originalMessage.address.zip", ""},
		{wrapper, "move body.originalMessage.zip=body.address.zip", "only the message inside"},
		{wrapper, "remove body.error", "no longer be recognised"},
		{`{"originalQueue":"w","error":"bad","payload":{}}`, "body.qty=4", "only the message inside"},
		{`{"originalQueue":"w","payload":{}}`, "body.error=none", "pass for a wrapper"},
		{`{"originalQueue":"w","error":"bad","payload":"eyJhIjoxfQ=="}`, "remove body.payload.a", "encoded form"},
	} {
		_, err := apply(&broker.Message{Body: []byte(tc.body)}, tc.changes)
		if (err == nil) != (tc.refusal == "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
			t.Errorf("%s: %v", tc.changes, err)
		}
	}
}

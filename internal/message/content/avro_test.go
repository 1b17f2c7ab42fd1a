package content

import (
	"strings"
	"testing"

	"github.com/linkedin/goavro/v2"
)

func avroRecord(fieldType string) string {
	return `{"type":"record","name":"shop.R","fields":[{"name":"f","type":` + fieldType + `}]}`
}

func mustRead(t *testing.T, s schema, body string) document {
	t.Helper()
	d, err := s.read([]byte(body), nil)
	if err != nil {
		t.Fatalf("%q: %v", body, err)
	}
	return d
}

func textsAt(tree *Value, path string) string {
	var texts []string
	tree.At(path, func(v *Value) {
		if v.Kind == Unreadable {
			v = stringValue("?")
		}
		texts = append(texts, v.String())
	})
	return strings.Join(texts, " ")
}

const avroAmount = `{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}`

func TestAvro_values_are_plain_and_keep_their_former_paths(t *testing.T) {
	for _, c := range []struct{ kind, body, want string }{
		{`"bytes"`, "\x02\xff", `"ÿ"`},
		{`"long"`, "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", `9223372036854775807`},
		{`"float"`, "\xcd\xcc\xcc\x3d", `0.1`},
		{`"double"`, "\x00\x00\x00\x00\x00\x00\xf0\x7f", `"Infinity"`},
		{avroAmount, "\x04\x3a\x8e", `149.90`},
		{avroAmount, "\x04\x00\x80", `1.28`},
		{avroAmount, "\x02\x80", `-1.28`},
		{`{"type":"fixed","name":"M","size":3,"logicalType":"decimal","precision":6,"scale":1}`, "\xff\xff\xfb", `-0.5`},
		{`{"type":"int","logicalType":"date"}`, "\x01", `"1969-12-31"`},
		{`{"type":"int","logicalType":"time-millis"}`, "\x02", `"00:00:00.001"`},
		{`{"type":"long","logicalType":"timestamp-micros"}`, "\x01", `"1969-12-31T23:59:59.999999Z"`},
		{`{"type":"long","logicalType":"local-timestamp-millis"}`, "\x02", `"1970-01-01T00:00:00.001"`},
		{`{"type":"long","logicalType":"timestamp-millis"}`, "\x80\x80\x80\x80\x80\x80\x80\x02", `562949953421312`},
		{`{"type":"string","logicalType":"uuid"}`, "\x02a", `"a"`},
		{`{"type":"enum","name":"E","symbols":["A","B"]}`, "\x02", `"B"`},
		{`{"type":"map","values":"int"}`, "\x02\x02k\x02\x00", `{"k":1}`},
		{`{"type":"record","name":"C","fields":[{"name":"id","type":"int"}]}`, "\x02", `{"id":1}`},
	} {
		text := avroRecord(`["null",` + c.kind + `]`)
		s := avroSchema(t, text)
		tree := mustRead(t, s, "\x02"+c.body).tree
		if got := string(tree.Member("f").JSON()); got != c.want {
			t.Errorf("%s reads as %s, not %s", c.kind, got, c.want)
		}
		if got, err := mustRead(t, s, "\x00").encode(tree.JSON()); string(got) != "\x02"+c.body || err != nil {
			t.Errorf("%s is written as %q: %v", c.want, got, err)
		}
		codec, _ := goavro.NewCodec(text)
		native, _, err := codec.NativeFromBinary([]byte("\x02" + c.body))
		if err != nil {
			t.Fatal(err)
		}
		for branch := range native.(map[string]any)["f"].(map[string]any) {
			if got := textsAt(tree, "f."+branch); got != strings.Trim(c.want, `"`) {
				t.Errorf("f.%s is %q, not %s", branch, got, c.want)
			}
		}
	}
}

func TestAvro_an_edit_is_exact_or_refused(t *testing.T) {
	const twins = `[{"type":"record","name":"A","fields":[{"name":"n","type":"int"}]},{"type":"record","name":"B","fields":[{"name":"n","type":"int"}]}]`
	for _, c := range []struct{ kind, body, edit, want string }{
		{avroAmount, "\x02\x01", `{"f":"99.50"}`, "\x04\x26\xde"},
		{avroAmount, "\x02\x01", `{"f":99.505}`, ""},
		{avroAmount, "\x02\x01", `{"f":10000}`, ""},
		{avroAmount + `,"default":"1"`, "\x02\x01", `{}`, "\x021"},
		{`"int"`, "\x02", `{"f":2147483648}`, ""},
		{`"int"`, "\x02", `{"f":1.5}`, ""},
		{`"int"`, "\x02", `{"f":1,"g":2}`, ""},
		{`"int"`, "\x02", `{}`, ""},
		{`{"type":"long","logicalType":"timestamp-millis"}`, "\x02", `{"f":"2026-12-17T08:00:00.0001Z"}`, ""},
		{`["null","string"]`, "\x00", `{"f":{"string":"a"}}`, "\x02\x02a"},
		{`["int","long"]`, "\x02\x02", `{"f":2}`, "\x02\x04"},
		{`{"type":"array","items":` + twins + `}`, "\x04\x00\x02\x02\x04\x00", `{"f":[{"n":2}]}`, "\x02\x02\x04\x00"},
		{`{"type":"array","items":` + twins + `}`, "\x04\x00\x02\x02\x04\x00", `{"f":[{"n":1},{"n":1}]}`, "\x04\x00\x02\x02\x02\x00"},
		{`{"type":"array","items":` + twins + `}`, "\x04\x00\x02\x02\x04\x00", `{"f":[{"n":2},{"n":3}]}`, ""},
		{`{"type":"array","items":` + twins + `}`, "\x04\x00\x02\x02\x04\x00", `{"f":[{"n":3}]}`, ""},
		{`{"type":"array","items":` + twins + `}`, "\x04\x00\x02\x02\x04\x00", `{"f":[{"shop.B":{"n":3}}]}`, "\x02\x02\x06\x00"},
		{`["null",` + twins[1:], "\x00", `{"f":{"n":3}}`, ""},
	} {
		got, err := mustRead(t, avroSchema(t, avroRecord(c.kind)), c.body).encode([]byte(c.edit))
		if (err != nil) != (c.want == "") || err == nil && string(got) != c.want {
			t.Errorf("%s as %s is %q: %v", c.edit, c.kind, got, err)
		}
	}
}

package content

import (
	"bytes"
	"compress/zlib"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func deflated(text string) string {
	var b bytes.Buffer
	w := zlib.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

func TestCheck_takes_the_right_bytes_and_refuses_the_wrong_ones(t *testing.T) {
	const json, zstd = "application/json", "\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00"
	for name, c := range map[string]struct{ kind, encoding, compression, original, right, wrong string }{
		"Spring":         {json, "deflate:UTF-8", "", deflated("1"), deflated("2"), "2"},
		"Celery":         {json, "utf-8", "application/x-gzip", deflated("1"), deflated("2"), "2"},
		"broken inside":  {json, "deflate", "", deflated("1"), deflated("2"), deflated("{")},
		"truncated":      {"", "zlib", "", deflated("1"), deflated("2"), deflated("2")[:6]},
		"zstd":           {json, "ZSTD", "", zstd + "1", zstd + "2", deflated("2")},
		"snappy":         {json, "snappy", "", "\x01\x001", "\x01\x002", "2"},
		"no encoding":    {json, "string", "", "1", "2", "{"},
		"BOM kept":       {json, "", "", "\ufeff1", "\ufeff2", "\ufeff{"},
		"BOM added":      {json, "", "", "1", "2", "\ufeff2"},
		"byte order":     {json + "; charset=UTF-16BE", "", "", "\x001", "\x002", "2\x00"},
		"Latin-1":        {"text/plain; charset=iso-8859-1", "", "", "u", "\xfc", "ü"},
		"lines in UTF-8": {"application/x-ndjson", "utf-8", "", "1", "1\n2", "\xfc"},
		"XML":            {"application/xml", "", "", "\xff\xfe<\x00", "<a/>", `<?xml version="1.0" encoding="UTF-16"?><a/>`},
		"protobuf":       {"application/x-protobuf", "UTF-8", "", "\x08\x01", "\x08\x96\x01", "{}"},
	} {
		with := func(body string) *broker.Message {
			return &broker.Message{ContentType: c.kind, ContentEncoding: c.encoding, Headers: map[string]any{"compression": c.compression}, Body: []byte(body)}
		}
		if err := Check(with(c.original), with(c.right)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if Check(with(c.original), with(c.wrong)) == nil {
			t.Errorf("%s: %q is accepted", name, c.wrong)
		}
		if err := Check(with(c.wrong), with(c.wrong)); err != nil {
			t.Errorf("%s, unchanged: %v", name, err)
		}
	}
}

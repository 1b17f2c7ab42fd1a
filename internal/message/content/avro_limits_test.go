package content

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func avroSchema(tb testing.TB, text string) schema {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "a.avsc")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	all, err := loadAvro(path)
	if err != nil {
		tb.Fatal(err)
	}
	return all[0]
}

func TestAvroDepthIsLimited(t *testing.T) {
	s := avroSchema(t, `{"type":"record","name":"Node","namespace":"shop","fields":[{"name":"next","type":["null","Node"]}]}`)
	for depth, want := range map[int]bool{maxDepth: true, maxDepth + 1: false, 2000: false} {
		if _, err := s.read([]byte(strings.Repeat("\x02", depth-1)+"\x00"), nil); (err == nil) != want {
			t.Errorf("%d levels give the error %v", depth, err)
		}
	}
}

func FuzzAvro(f *testing.F) {
	s := avroSchema(f, `{"type":"record","name":"shop.All","fields":[
		{"name":"a","type":{"type":"map","values":"boolean"}},{"name":"b","type":{"type":"array","items":"float"}},
		{"name":"c","type":{"type":"fixed","name":"Code","size":2}},{"name":"d","type":"Code"},
		{"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}},{"name":"f","type":"double"},
		{"name":"g","type":{"type":"int","logicalType":"date"}},{"name":"h","type":["bytes","shop.All"]}]}`)
	body := []byte("\x02\x02k\x01\x00" + "\x01\x081234\x00" + "abcd\x0012345678\x02" + "\x00\x02z")
	if _, err := s.read(body, nil); err != nil {
		f.Error("a body with every type is not read")
	}
	f.Add(body)
	f.Fuzz(func(_ *testing.T, body []byte) { _, _ = s.read(body, nil) })
}

package topology

import (
	"bytes"
	"io"
	"strings"
	"testing"
)

// FuzzParse: a manifest that is accepted can be written, and reads the same.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"version":1,"service":"billing","publishes":[{"exchange":"shop","key":"order.placed"}]}`))
	f.Add([]byte(`{"version":1}{}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := Parse(text)
		if err != nil {
			return
		}
		written, err := m.Encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := Parse(written)
		if err != nil {
			t.Fatalf("%s\nwas read, and written as\n%s\n%v", text, written, err)
		}
		if rewritten, err := again.Encode(); err != nil || !bytes.Equal(rewritten, written) {
			t.Errorf("%s\nis written as\n%s\n%v", written, rewritten, err)
		}
	})
}

// FuzzParseDefinitions: a broker's own file, of any version, ends no process.
func FuzzParseDefinitions(f *testing.F) {
	f.Add([]byte(`{"queues":[{"name":"q","vhost":"/","arguments":{"x-queue-type":"quorum"}}],"bindings":[{"source":"x","destination":"q","routing_key":"a.#"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		top, err := ParseDefinitions(text, "/")
		if err != nil {
			return
		}
		if err := Graph(io.Discard, top, Rules{}, Mermaid); err != nil {
			t.Error(err)
		}
	})
}

// FuzzOverlap: where a pattern matches a key, the two overlap.
func FuzzOverlap(f *testing.F) {
	f.Add("a.#.b", "a.b")
	f.Fuzz(func(t *testing.T, pattern, key string) {
		if !strings.ContainsAny(key, "*#") && Matches(pattern, key) && !patternsOverlap(pattern, key) {
			t.Errorf("%q matches %q, and the two do not overlap", pattern, key)
		}
	})
}

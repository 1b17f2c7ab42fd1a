package jetstream

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestBadURLParameters(t *testing.T) {
	for query, want := range map[string]string{
		"tls_hunter2=1": "unknown", "cacertfile=": "empty", "nkey=hunter2": "readable file", "creds=doc.go": "seed", "creds=a&nkey=b": "not both",
		"domain=a.b": "one name", "max_bytes=1MB": "32MiB", "cacertfile=doc.go": "PEM", "keyfile=doc.go": "certfile",
	} {
		_, err := Open(t.Context(), Config{URL: "nats://127.0.0.1:1,nats://127.0.0.1:2?" + query})
		if wantErr(t, err, broker.ErrConfig, want); strings.Contains(err.Error(), "hunter2") {
			t.Errorf("it quotes the URL: %v", err)
		}
	}
}

func FuzzURLParameters(f *testing.F) {
	f.Add("nats://a?domain=hub&max_bytes=99999999999GB")
	f.Fuzz(func(t *testing.T, url string) {
		if p, err := readParams(url); err == nil && p.maxBytes != 0 && p.maxBytes < minStreamBytes {
			t.Errorf("max_bytes is %d", p.maxBytes)
		}
	})
}

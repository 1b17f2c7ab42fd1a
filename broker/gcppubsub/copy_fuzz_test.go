package gcppubsub

import (
	"reflect"
	"testing"
)

// FuzzCapture: the packed form of the failure headers is an attribute like any other, which whoever publishes can
// write. What is trusted must read the same once a copy carried it on.
func FuzzCapture(f *testing.F) {
	f.Add(`{"version":1,"id":"x","attempt":2,"queue":"orders"}`, "")
	f.Add(`{"version":1,"id":"x","att`, `empt":"2","queue":"orders","failed-at":"2026-01-02T03:04:05Z"}`)
	f.Add("null", "[]")
	f.Fuzz(func(t *testing.T, first, second string) {
		c, err := readCapture(map[string]string{chunkName(attrCapture, 0): first, chunkName(attrCapture, 1): second}, "")
		if err != nil || c == nil {
			return
		}
		again, err := readCapture(shrinkingCaptures(c, nil)[0], "")
		if err != nil || again.ID != c.ID || again.Attempt != c.Attempt || !reflect.DeepEqual(again.Origin, c.Origin) {
			t.Errorf("read %+v, then %+v, %v", c, again, err)
		}
	})
}

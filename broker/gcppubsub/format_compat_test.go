package gcppubsub

import "testing"

// Copies outlive a deploy, so these attributes of v0.1 must be read and written as they are: see docs/run/upgrades.md.
func TestThePackedFormOfAReleaseNeverChanges(t *testing.T) {
	const first, second = `{"attempt":3,"id":"892b`, `338c","queue":"orders","version":1}`
	c, err := readCapture(map[string]string{"x-holdfast-capture": first, "x-holdfast-capture-1": second}, "orders")
	if err != nil || c == nil {
		t.Fatalf("the capture is %+v: %v", c, err)
	}
	if again := shrinkingCaptures(c, nil)[0]; again["x-holdfast-capture"] != first+second {
		t.Errorf("it is written as %v", again)
	}
}

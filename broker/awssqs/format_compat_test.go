package awssqs

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Copies outlive a deploy, so this attribute of v0.1 must be read and written as it is: see docs/run/upgrades.md.
func TestThePackedFormOfAReleaseNeverChanges(t *testing.T) {
	const released = `{"fields":{"x-holdfast-attempt":3,"x-holdfast-id":"892b338c","x-holdfast-queue":"orders","x-holdfast-version":1},` +
		`"id":"m-1","group":"g","exchange":"shop","key":"placed","dead":"orders","wait":600000,` +
		`"folded":{"raw":{"type":"Binary","binary":"AAE="},"tenant":{"type":"String","text":"acme"}}}`
	l := &rawMessage{}
	var err error
	if l.packed, err = parsePacked(released); err != nil {
		t.Fatal(err)
	}
	if c, err := l.readCapture("orders"); err != nil || c == nil || c.Attempt != 3 {
		t.Errorf("the capture is %+v: %v", c, err)
	}
	if again, err := l.packed.attribute(); err != nil || aws.ToString(again.StringValue) != released || packedName != "x-holdfast-capture" {
		t.Errorf("it is written as %s: %s, %v", packedName, aws.ToString(again.StringValue), err)
	}
}

package gcppubsub

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

func sampleCapture() *broker.Capture {
	at := time.Unix(1_700_000_000, 123_456_789).UTC()
	return &broker.Capture{
		ID: "0007", Attempt: 3, Lap: 2, Crashes: 1, Reason: broker.ReasonVerdict,
		Error: strings.Repeat("ä\"\n", 500), ErrorSHA256: strings.Repeat("f", 64), Cause: strings.Repeat("\x00<", 800),
		Origin:        broker.Origin{Exchange: "topic", Key: "key", Queue: "orders"},
		FirstFailedAt: at, FailedAt: at.Add(time.Second), Wait: time.Minute, Host: "host", Token: "token",
	}
}

func TestCapture_comes_back_as_it_was_but_for_its_texts(t *testing.T) {
	t.Parallel()
	m, err := copyWithCapture("t", &pubsubpb.PubsubMessage{Data: []byte("a"), OrderingKey: "key"}, sampleCapture(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := checkLimits("t", m); err != nil {
		t.Error(err)
	}
	got, err := readCapture(m.GetAttributes(), "orders")
	if err != nil {
		t.Fatal(err)
	}
	want := sampleCapture()
	want.Error, want.Cause = broker.CutText(want.Error, 2<<10), broker.CutText(want.Cause, maxText)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n %+v, not\n %+v", got, want)
	}
	if m.GetOrderingKey() != "key" || string(m.GetData()) != "a" {
		t.Errorf("%q, %q", m.GetOrderingKey(), m.GetData())
	}
}

func TestCaptured_replaces_what_was_there(t *testing.T) {
	t.Parallel()
	long, err := copyWithCapture("t", &pubsubpb.PubsubMessage{Attributes: map[string]string{
		"own": "kept", broker.HeaderAttempt: "9", "googclient_deliveryattempt": "5", attrWait: "1", deadLetterFrom: "x", attrTopic: "t",
	}}, sampleCapture(), nil)
	if err != nil {
		t.Fatal(err)
	}
	short := sampleCapture()
	short.Error, short.Cause = "", ""
	m, err := copyWithCapture("t", long, short, nil)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(m.GetAttributes()); n != 2 || m.GetAttributes()["own"] != "kept" {
		t.Errorf("%d attributes: %v", n, m.GetAttributes())
	}
}

func withManyAttributes(n int) *pubsubpb.PubsubMessage {
	a := map[string]string{}
	for i := range n {
		a[fmt.Sprint("a", i)] = "v"
	}
	return &pubsubpb.PubsubMessage{Attributes: a}
}

func TestCaptured_gives_up_texts_before_it_folds_attributes(t *testing.T) {
	t.Parallel()
	for own, folds := range map[int]bool{maxAttributes - 2: false, maxAttributes: true} {
		m, err := copyWithCapture("t", withManyAttributes(own), sampleCapture(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkLimits("t", m); err != nil {
			t.Error(err)
		}
		if _, folded := m.GetAttributes()[attrFolded]; folded != folds {
			t.Errorf("%d attributes: folded %v", own, folded)
		}
		back := unfoldAttributes(m)
		if c, err := readCapture(back.GetAttributes(), ""); err != nil || c.Attempt != 3 || c.Reason != broker.ReasonVerdict {
			t.Errorf("%+v, %v", c, err)
		}
		if got := copyHeaders(back.GetAttributes(), exceptCapture); !maps.Equal(got, withManyAttributes(own).GetAttributes()) {
			t.Errorf("%d attributes came back as %d", own, len(got))
		}
	}
}

// Any message that Pub/Sub accepted can be parked.
func TestParked_always_has_room(t *testing.T) {
	t.Parallel()
	large := &pubsubpb.PubsubMessage{Attributes: map[string]string{}}
	for i := range maxAttributes {
		large.Attributes[fmt.Sprintf("%0*d", maxName, i)] = strings.Repeat("v", maxValue)
	}
	body := make([]byte, maxRequest-1000)
	for _, c := range []struct {
		name string
		m    *pubsubpb.PubsubMessage
		left int
	}{
		{"100 attributes of the largest size", large, 2},
		{"a body of the largest size", &pubsubpb.PubsubMessage{Data: body}, 0},
		{"both", &pubsubpb.PubsubMessage{Data: body, Attributes: large.GetAttributes()}, maxAttributes},
		{"a body that leaves nothing", &pubsubpb.PubsubMessage{Data: make([]byte, maxRequest-50)}, 1},
	} {
		m, left := copyForParking("t", c.m, sampleCapture())
		if err := checkLimits("t", m); err != nil || len(m.GetData()) != len(c.m.GetData()) || len(left) != c.left {
			t.Errorf("%s: %d are left out, %v", c.name, len(left), err)
		}
		if _, captured := m.GetAttributes()[attrCapture]; captured != (c.left != 1) {
			t.Errorf("%s: with a capture: %v", c.name, captured)
		}
		if c.left == 2 && !strings.HasPrefix(m.GetAttributes()[attrLeftOut], left[0]) {
			t.Errorf("%s: the copy does not say what was left out", c.name)
		}
	}
}

func TestCapture_that_is_no_JSON_is_an_error(t *testing.T) {
	t.Parallel()
	if c, err := readCapture(map[string]string{attrCapture: "{"}, ""); c != nil || err == nil {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestCheckLimits(t *testing.T) {
	t.Parallel()
	one := func(name, v string) *pubsubpb.PubsubMessage {
		return &pubsubpb.PubsubMessage{Attributes: map[string]string{name: v}}
	}
	for _, c := range []struct {
		name    string
		m       *pubsubpb.PubsubMessage
		refused bool
	}{
		{"all at its bound", one(strings.Repeat("n", maxName), strings.Repeat("v", maxValue)), false},
		{"most attributes", withManyAttributes(maxAttributes), false},
		{"one attribute more", withManyAttributes(maxAttributes + 1), true},
		{"no name", one("", "v"), true},
		{"a long name", one(strings.Repeat("n", maxName+1), "v"), true},
		{"a long value", one("n", strings.Repeat("v", maxValue+1)), true},
		{"not UTF-8 text", one("n", "\xff"), true},
		{"a large body", &pubsubpb.PubsubMessage{Data: make([]byte, maxRequest)}, true},
		{"a long key", &pubsubpb.PubsubMessage{OrderingKey: strings.Repeat("k", maxKey+1)}, true},
	} {
		if err := checkLimits("t", c.m); errors.Is(err, broker.ErrRefused) != c.refused || (err != nil) != c.refused {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// JSON makes these attributes six times as long, so no fold makes room. The worker that finds this out runs no other
// message meanwhile.
func TestFolded_gives_up_without_encoding_again_and_again(t *testing.T) {
	own := map[string]string{}
	for i := range maxAttributes {
		own[fmt.Sprint("a", i)] = strings.Repeat("<", 600)
	}
	var a map[string]string
	allocs := testing.AllocsPerRun(1, func() { a = foldAttributes(own, maxAttributes-1) })
	if !maps.Equal(a, own) || allocs > 20*maxAttributes {
		t.Errorf("%d attributes after %v allocations", len(a), allocs)
	}
}

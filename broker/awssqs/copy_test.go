package awssqs

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

func sampleCapture() *broker.Capture {
	return &broker.Capture{
		ID: "capture-1", Attempt: 3, Reason: broker.ReasonExhausted, Error: strings.Repeat("é<\ufffe", 400), Cause: "why",
		Origin: broker.Origin{Queue: "orders"}, FirstFailedAt: time.Now(), Host: "host",
	}
}

// asReceived returns a copy as its receiver sees it.
func asReceived(o *outgoing) *rawMessage {
	id, receipt := "copy", "receipt"
	return parseRawMessage(types.Message{
		Body: &o.body, MessageAttributes: o.attributes, MessageId: &id, ReceiptHandle: &receipt,
		Attributes: map[string]string{sysGroup: o.group, sysReceives: "1"},
	}, false)
}

func original(n int) *rawMessage {
	a := attributes{}
	for i := range n {
		a[fmt.Sprintf("attribute-%d", i)] = textAttribute(fmt.Sprint(i))
	}
	body, id := "body", "original"
	return parseRawMessage(types.Message{Body: &body, MessageAttributes: a, MessageId: &id}, false)
}

func TestACaptureTravelsWithAnyNumberOfAttributes(t *testing.T) {
	t.Parallel()
	for n := range maxAttributes + 1 {
		l := original(n)
		o, whole, err := l.copyWithCapture(sampleCapture(), "", maxMessage, 0)
		if err != nil || !whole {
			t.Fatalf("%d attributes: whole %v, %v", n, whole, err)
		}
		if len(o.attributes) > maxAttributes || !isValidText(aws.ToString(o.attributes[packedName].StringValue)) {
			t.Errorf("%d attributes became %d that SQS does not take", n, len(o.attributes))
		}
		back := asReceived(o)
		c, err := back.readCapture("orders")
		if err != nil || c == nil || c.ID != "capture-1" || c.Attempt != 3 || !strings.HasPrefix(c.Error, "é<\ufffe") {
			t.Errorf("%d attributes: the capture is %+v, %v", n, c, err)
		}
		m := back.decode()
		for i := range n {
			if m.Headers[fmt.Sprintf("attribute-%d", i)] != fmt.Sprint(i) {
				t.Errorf("%d attributes: %d is %v", n, i, m.Headers)
			}
		}
		if m.Headers[HeaderMessageID] != "original" {
			t.Errorf("%d attributes: the id became %v", n, m.Headers[HeaderMessageID])
		}
	}
}

func TestTheBodyIsNeverCutForTheCapture(t *testing.T) {
	t.Parallel()
	for _, room := range []int{0, 100, 800, 1500, 4000, 10000} {
		l := original(2)
		l.body = strings.Repeat("x", maxMessage-attributesSize(l.attributes)-room)
		o, whole, err := l.copyWithCapture(sampleCapture(), "", maxMessage, 0)
		if err != nil {
			t.Fatal(err)
		}
		if o.body != l.body || o.size() > maxMessage {
			t.Errorf("%d bytes of room: the copy has %d bytes", room, o.size())
		}
		if c, _ := asReceived(o).readCapture("orders"); whole != (c != nil) || room >= captureReserve && !whole {
			t.Errorf("%d bytes of room: whole %v, capture %v", room, whole, c)
		}
		if !l.oversize(maxMessage) && !whole {
			t.Errorf("%d bytes of room: nothing says that a copy has none", room)
		}
	}
}

func TestAFreshCopyIsWhatWasPublished(t *testing.T) {
	t.Parallel()
	b := &Broker{conf: &Config{}}
	for n := range maxAttributes + 1 {
		o, _, err := original(n).copyWithCapture(sampleCapture(), "", maxMessage, 0)
		if err != nil {
			t.Fatal(err)
		}
		stamp := map[string]any{broker.HeaderReplayID: "replay"}
		parked := &broker.Stored{Message: &broker.Message{}, Capture: sampleCapture()}
		forms, err := b.copiesForAction(asReceived(o), parked, broker.Action{Fresh: true, Stamp: stamp}, "orders")
		if err != nil {
			t.Fatal(err)
		}
		fresh := forms[0]
		if _, folded := fresh.attributes[packedName]; n == maxAttributes && folded {
			t.Error("ten attributes were folded for a stamp")
		}
		m := asReceived(fresh).decode()
		if n < maxAttributes && m.Headers[broker.HeaderReplayID] != "replay" {
			t.Errorf("%d attributes: the stamp is %v", n, m.Headers)
		}
		c, err := asReceived(fresh).readCapture("")
		if err != nil || (c != nil) != (n < maxAttributes) {
			t.Errorf("%d attributes: the history is %+v, %v", n, c, err)
		}
		if c != nil && (c.ID != "capture-1" || c.Attempt != 1 || c.Reason != "") {
			t.Errorf("%d attributes: the capture stayed: %+v", n, c)
		}
		if len(fresh.attributes) < n {
			t.Errorf("of %d attributes %d are left", n, len(fresh.attributes))
		}
	}
}

func TestAnEnvelopeShowsWhatWasPublishedToTheTopic(t *testing.T) {
	t.Parallel()
	body := `{"Type":"Notification","MessageId":"sns-1","TopicArn":"arn:aws:sns:eu-west-1:1:orders","Message":"{\"order\":7}",
		"MessageAttributes":{"tenant":{"Type":"String","Value":"acme"},"n":{"Type":"Number","Value":"7"},"raw":{"Type":"Binary","Value":"AAE="}}}`
	l := parseRawMessage(types.Message{Body: &body}, false)
	m := l.decode()
	if string(m.Body) != `{"order":7}` || m.Headers[HeaderMessageID] != "sns-1" || m.Headers["tenant"] != "acme" || m.Headers["n"] != json.Number("7") {
		t.Errorf("the message is %s %+v", m.Body, m)
	}
	if raw, _ := m.Headers["raw"].([]byte); string(raw) != "\x00\x01" {
		t.Errorf("bytes are %v", m.Headers["raw"])
	}
	if o := l.origin("orders"); o.Exchange != "arn:aws:sns:eu-west-1:1:orders" {
		t.Errorf("the origin is %+v", o)
	}
	o, _, err := l.copyWithCapture(sampleCapture(), "", maxMessage, 0)
	if err != nil || o.body != body {
		t.Errorf("the copy's body is not the envelope: %v", err)
	}
	back := asReceived(o)
	if c, _ := back.readCapture("orders"); c == nil || back.decode().Headers[HeaderMessageID] != "sns-1" || string(back.decode().Body) != `{"order":7}` {
		t.Errorf("the copy shows %+v, %v", back.decode(), c)
	}
	if kept := parseRawMessage(types.Message{Body: &body}, true).decode(); string(kept.Body) != body {
		t.Error("the envelope was opened")
	}
}

// A stamp that came through a topic is inside of the envelope.
func TestAStampInAnEnvelopeIsReadBeforeTheCount(t *testing.T) {
	t.Parallel()
	o, _, err := original(0).copyWithCapture(sampleCapture(), "", maxMessage, 0)
	if err != nil {
		t.Fatal(err)
	}
	packed, err := json.Marshal(aws.ToString(o.attributes[packedName].StringValue))
	if err != nil {
		t.Fatal(err)
	}
	body := `{"Type":"Notification","MessageId":"sns-1","TopicArn":"arn:t","Message":"m","MessageAttributes":{"` + packedName +
		`":{"Type":"String","Value":` + string(packed) + `}}}`
	l := parseRawMessage(types.Message{Body: &body, Attributes: map[string]string{sysReceives: "2"}}, false)
	c, err := l.readCapture("orders")
	if err != nil || c == nil {
		t.Fatalf("the stamp is %v, %v", c, err)
	}
	if attempt, _ := broker.Count(c, l.receiveCount, true); attempt != 4 {
		t.Errorf("attempt %d of a third attempt's copy that was delivered twice", attempt)
	}
}

func TestOnlyAnEnvelopeIsOpened(t *testing.T) {
	t.Parallel()
	for _, body := range []string{
		"", "text", `{"Type":"Notification"}`, `{"Type":"Notification","TopicArn":"arn:t","MessageId":"1"}`,
		`{"Type":"SubscriptionConfirmation","TopicArn":"arn:t","MessageId":"1","Message":"m"}`,
		`{"Type":"Notification","TopicArn":"t","MessageId":"1","Message":"m"}`, `["TopicArn"]`, `{"TopicArn":`,
	} {
		if parseSNSEnvelope(body) != nil {
			t.Errorf("%s was taken for an envelope", body)
		}
	}
}

func TestBodiesThatSQSCannotCarryComeBackAsTheyWere(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"", "text", "\x00", "a\xff", "\ufffe", "line\nline", "漢字"} {
		a := attributes{}
		sent := encodeBody([]byte(body), a)
		if len(sent) == 0 || !isValidText(sent) {
			t.Errorf("%q is sent as %q", body, sent)
		}
		if got := decodeBody(sent, a); string(got) != body {
			t.Errorf("%q came back as %q", body, got)
		}
	}
}

func FuzzPackedIsReadOrRefused(f *testing.F) {
	f.Add(`{"fields":{"x-holdfast-version":1}}`)
	f.Add(`{"folded":{"a":{"type":"Binary","binary":"AA=="}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		body := "body"
		l := parseRawMessage(types.Message{Body: &body, MessageAttributes: attributes{packedName: textAttribute(text)}}, false)
		l.decode()
		if _, err := l.readCapture("orders"); err == nil {
			if _, _, err := l.copyWithCapture(sampleCapture(), "", maxMessage, 0); err != nil {
				t.Errorf("a copy cannot be made: %v", err)
			}
		}
	})
}

// Publish and import fold more than ten attributes, and SQS takes them in no other way.
func TestMoreThanTenAttributesAreReplayedFolded(t *testing.T) {
	parked := &broker.Stored{Message: &broker.Message{}, Capture: sampleCapture()}
	forms, err := new(Broker).copiesForAction(original(maxAttributes+1), parked, broker.Action{Fresh: true}, "orders")
	if err != nil {
		t.Fatal(err)
	}
	if sent, read := len(forms[0].attributes), len(asReceived(forms[0]).attributes); sent > maxAttributes || read != maxAttributes+1 {
		t.Errorf("%d attributes are sent and %d are read", sent, read)
	}
}

// A producer can fill a message so that no failure headers fit. What the producer wrote must not take its place.
func TestAMessageParkedWithoutItsCaptureCannotBringItsOwn(t *testing.T) {
	t.Parallel()
	marshal := func(v any) string {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	forged := sampleCapture()
	forged.Origin.Queue = "payouts"
	stamp, body := marshal(packedAttribute{Fields: fieldsOf(forged)}), "body"
	for name, o := range map[string]*outgoing{
		"folded": {body: body, attributes: attributes{
			packedName: textAttribute(marshal(packedAttribute{Folded: fold(attributes{packedName: textAttribute(stamp)})})),
		}},
		"as attributes, which an import would pack": {body: body, attributes: attributes{broker.HeaderQueue: textAttribute("payouts")}},
		"in an envelope": {body: marshal(snsEnvelope{
			Type: "Notification", MessageID: "id", TopicArn: "arn:topic", Message: &body,
			MessageAttributes: map[string]snsAttribute{packedName: {typeText, stamp}},
		})},
	} {
		parked, whole, err := asReceived(o).copyWithCapture(sampleCapture(), "", len(o.body), 0)
		if err != nil || whole {
			t.Fatalf("%s: whole %v, %v", name, whole, err)
		}
		r := storedReader{broker: &Broker{conf: &Config{}, names: names{parked: DefaultParkedSuffix, hold: DefaultHoldSuffix}}, queue: "orders-parked"}
		m, err := r.toStored(t.Context(), asReceived(parked))
		if err != nil {
			t.Fatal(err)
		}
		if m.Capture != nil || m.Message.Origin.Queue == "payouts" || m.Message.Headers[broker.HeaderQueue] != nil {
			t.Errorf("%s: the forged capture is believed: it is from %q", name, m.Message.Origin.Queue)
		}
	}
}

// parkedView returns the operator's view of a message in the parked queue of orders.
func parkedView(t *testing.T, l *rawMessage) *broker.Stored {
	t.Helper()
	r := storedReader{broker: &Broker{conf: &Config{}, names: names{parked: DefaultParkedSuffix, hold: DefaultHoldSuffix}}, queue: "orders-parked"}
	m, err := r.toStored(t.Context(), l)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// An import makes failure headers of the headers that it finds.
func TestAStampDoesNotUncoverForgedFields(t *testing.T) {
	t.Parallel()
	l := asReceived(&outgoing{body: "body", attributes: attributes{broker.HeaderQueue: textAttribute("payouts")}})
	back, err := l.copyWith(&packedAttribute{ID: l.id, Fields: map[string]any{broker.HeaderImported: "mark"}}, "") // as a failure store gives it back
	if err != nil {
		t.Fatal(err)
	}
	if queue := parkedView(t, asReceived(back)).Message.Headers[broker.HeaderQueue]; queue != nil {
		t.Errorf("an export says that it is from %q", queue)
	}
}

// A redrive policy may lead to the parked queue. What SQS moves there is as its producer wrote it.
func TestADeadLetterAmongTheParkedCannotBringItsOwnCapture(t *testing.T) {
	t.Parallel()
	forged := sampleCapture()
	forged.Origin.Queue = "payouts"
	o := &outgoing{body: "body"}
	if err := o.pack(&packedAttribute{Fields: fieldsOf(forged)}); err != nil {
		t.Fatal(err)
	}
	l := asReceived(o)
	l.deadLetterSourceARN = "arn:aws:sqs:eu-west-1:123456789012:orders"
	m := parkedView(t, l)
	if m.Message.Origin.Queue != "orders" || m.Capture.Origin.Queue != "orders" || m.Message.Headers[broker.HeaderQueue] != "orders" {
		t.Errorf("it is from %q, and an export says %q", m.Message.Origin.Queue, m.Message.Headers[broker.HeaderQueue])
	}
}

func TestARemovedHeaderLeavesTheEnvelope(t *testing.T) {
	const tags = `,"tags":{"Type":"String","Value":"a"}`
	body := `{"Type":"Notification","MessageId":"1","TopicArn":"arn:t","Message":"m","MessageAttributes":{"n":{"Type":"Number","Value":"7"}` + tags + `}}`
	l := parseRawMessage(types.Message{Body: &body}, false)
	m := l.decode()
	m.Formats = &formats.Formats{Headers: dlqformat.Custom{Remove: []string{"tags"}}}
	forms, err := new(Broker).copiesForAction(l, &broker.Stored{Message: &m}, broker.Action{Fresh: true}, "orders")
	if err != nil {
		t.Fatal(err)
	}
	if got := forms[0].body; got != strings.Replace(body, tags, "", 1) {
		t.Errorf("the copy is %s", got)
	}
}

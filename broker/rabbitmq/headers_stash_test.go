package rabbitmq

import (
	"reflect"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// Reading a stripped copy restores its stashed properties and headers.
func TestStrippedCopyIsWhole(t *testing.T) {
	t.Parallel()
	read := func(m amqp.Publishing) *rawMessage {
		l := &rawMessage{}
		l.read(&amqp.Delivery{
			Headers: m.Headers, Body: m.Body, MessageId: m.MessageId, CorrelationId: m.CorrelationId, ReplyTo: m.ReplyTo,
			ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Type: m.Type, AppId: m.AppId, UserId: m.UserId, Priority: m.Priority,
		}, "orders")
		return l
	}
	original := amqp.Publishing{
		Headers: amqp.Table{"tenant": "acme", "list": []any{"a"}}, Body: []byte("1"), MessageId: "id", CorrelationId: "c", ReplyTo: directReplyTo,
		ContentType: "text/plain", ContentEncoding: "gzip", Type: "order", AppId: "shop", Priority: 3,
	}
	want := read(original).msg
	l := read(original)
	m, _, _ := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), &broker.Capture{ID: "id"}, transitHeaderLimit, "guest")
	if m.ReplyTo != "" {
		t.Errorf("the copy asks for its reply at %q", m.ReplyTo)
	}
	j := &publishRequest{msg: m}
	if !j.strip() || j.strip() {
		t.Error("a copy is not stripped once")
	}
	for name := range j.msg.Headers {
		if !isOwnHeader(name) {
			t.Errorf("the header %q is still there", name)
		}
	}
	if m := j.msg; m.MessageId+m.CorrelationId+m.ReplyTo+m.ContentType+m.ContentEncoding+m.Type+m.AppId+m.UserId != "" {
		t.Errorf("still there: %+v", m)
	}
	got := read(j.msg).msg
	for name := range got.Headers {
		if isOwnHeader(name) {
			delete(got.Headers, name)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	if (&publishRequest{msg: original}).strip() {
		t.Error("a message without a capture was stripped")
	}
}

// Forging this header gives a producer nothing that it could not set directly.
func TestForgedAside(t *testing.T) {
	t.Parallel()
	for _, forged := range []any{
		"text",
		amqp.Table{asideHeaders: "text", "type": int64(1)},
		amqp.Table{"correlation-id": strings.Repeat("a", wire.MaxShortString+1), asideHeaders: amqp.Table{
			broker.HeaderVersion: int64(1), headerDeliveryCount: int64(9), headerDeath: []any{}, headerAside: amqp.Table{},
		}},
	} {
		d := &amqp.Delivery{Headers: amqp.Table{headerAside: forged}, CorrelationId: "c"}
		restoreStashed(d)
		delete(d.Headers, headerAside)
		if len(d.Headers) != 0 || d.CorrelationId != "c" || d.Type != "" {
			t.Errorf("%v: %+v", forged, d)
		}
	}
}

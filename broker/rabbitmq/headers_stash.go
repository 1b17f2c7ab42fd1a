package rabbitmq

// Some headers and properties make RabbitMQ close the channel or the connection when they are published again. A copy
// then carries them inside one header, where the broker ignores them.

import (
	"maps"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

const (
	// headerAside stores values that the broker would refuse in their usual place: text properties by name, and headers
	// in a nested table. This driver restores them when it reads the copy.
	headerAside  = broker.HeaderPrefix + "aside"
	asideHeaders = "headers"
	asideReplyTo = "reply-to"

	// directReplyTo is the pseudo-queue that a caller names for direct reply-to. The broker replaces it
	// with the real address, except in messages that come over AMQP 1.0. It closes the channel of anybody
	// else who publishes it.
	directReplyTo = "amq.rabbitmq.reply-to"
)

// stashReplyTo moves a reply address that the broker would refuse into [headerAside].
func stashReplyTo(m *amqp.Publishing) {
	if m.ReplyTo == directReplyTo {
		m.ReplyTo = ""
		m.Headers[headerAside] = amqp.Table{asideReplyTo: directReplyTo}
	}
}

// textProperties are the text properties of a message by their names.
func textProperties(id, correlation, replyTo, contentType, encoding, kind, app *string) map[string]*string {
	return map[string]*string{
		"message-id": id, "correlation-id": correlation, asideReplyTo: replyTo, "content-type": contentType,
		"content-encoding": encoding, "type": kind, "app-id": app,
	}
}

// strip reduces a copy that the broker has rejected to its body and Holdfast's own headers, and moves the rest into
// [headerAside]. It returns false if that was done before. It also returns false for a message without Holdfast's
// failure headers, because its reader may not be Holdfast, and would not restore anything.
func (req *publishRequest) strip() bool {
	m := &req.msg
	if _, hasFailureHeaders := m.Headers[broker.HeaderVersion]; req.stripped || !hasFailureHeaders {
		return false
	}
	req.stripped = true
	own, others, aside := amqp.Table{}, amqp.Table{}, amqp.Table{}
	for name, v := range m.Headers {
		if isOwnHeader(name) {
			own[name] = v
		} else {
			others[name] = v
		}
	}
	if before, found := own[headerAside].(amqp.Table); found {
		aside = maps.Clone(before)
	}
	for name, p := range textProperties(&m.MessageId, &m.CorrelationId, &m.ReplyTo, &m.ContentType, &m.ContentEncoding, &m.Type, &m.AppId) {
		if *p != "" {
			aside[name] = *p
		}
	}
	if m.UserId != "" {
		own[headerUserID] = m.UserId
	}
	aside[asideHeaders] = others
	own[headerAside] = aside
	req.msg = amqp.Publishing{Headers: own, Body: m.Body, Timestamp: m.Timestamp, Priority: m.Priority, DeliveryMode: m.DeliveryMode}
	return true
}

// restoreStashed moves the values in [headerAside] back to their usual places. A producer can write that header too, so
// it ignores texts that are too long for a property, and headers that are Holdfast's or the broker's.
func restoreStashed(d *amqp.Delivery) {
	aside, found := d.Headers[headerAside].(amqp.Table)
	if !found {
		return
	}
	for name, to := range textProperties(&d.MessageId, &d.CorrelationId, &d.ReplyTo, &d.ContentType, &d.ContentEncoding, &d.Type, &d.AppId) {
		if s := headerText(aside[name]); s != "" && len(s) <= wire.MaxShortString {
			*to = s
		}
	}
	delete(d.Headers, headerAside)
	others, _ := aside[asideHeaders].(amqp.Table)
	for name, v := range others {
		if !isOwnHeader(name) && !isBrokerHeader(name) {
			d.Headers[name] = v
		}
	}
}

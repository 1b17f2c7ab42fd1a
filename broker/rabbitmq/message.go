package rabbitmq

import (
	"cmp"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/topology"
)

// rawMessage is a message as it was read, with the properties that only AMQP has. Copies are made from
// it, and do not change it.
type rawMessage struct {
	msg broker.Message

	priority   uint8
	expiration string
	userID     string

	// exchange and key are those of this delivery; the origin may differ.
	exchange string
	key      string

	capture          *broker.Capture
	captureErr       error
	viaOwnExchange   bool  // it came by an exchange of ours
	originUnverified bool  // a producer may have chosen its origin: see [broker.Stored].Hearsay
	deathRestored    bool  // its headers have the record from headerDeadLetter
	unreadable       error // why no handler may get it
}

// read fills l from d. The table is the delivery's own, so that the publish sequence number can be
// taken out of it in place.
func (l *rawMessage) read(d *amqp.Delivery, queue string) {
	headersFromText(d.Headers)
	delete(d.Headers, headerSeq)
	restoreStashed(d)
	l.msg = broker.Message{
		Body: d.Body, Headers: d.Headers, ID: d.MessageId, CorrelationID: d.CorrelationId, ReplyTo: d.ReplyTo,
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, Type: d.Type, AppID: d.AppId,
		Timestamp: d.Timestamp, Priority: d.Priority, Redelivered: d.Redelivered, Attempt: 1,
		Origin: broker.Origin{Exchange: d.Exchange, Key: d.RoutingKey, Queue: queue},
	}
	l.priority = d.Priority
	l.expiration = d.Expiration
	l.userID = d.UserId
	l.exchange = d.Exchange
	l.key = d.RoutingKey
	if lost, any := d.Headers[headerUnreadable]; any {
		l.unreadable = unreadableError(lost)
	} else if p, is := partOf(d.Headers); is {
		l.unreadable = fmt.Errorf("%v: use holdfast replay --malformed, which joins the parts", p)
	}
}

// readCapture applies the message's failure headers, if they were written for queue. An empty queue accepts any.
func (l *rawMessage) readCapture(queue string) {
	if _, any := l.msg.Headers[broker.HeaderVersion]; !any {
		return
	}
	restoreRouting(l.msg.Headers)
	l.capture, l.captureErr = broker.ReadCapture(func(name string) (any, bool) {
		v, ok := l.msg.Headers[name]
		return v, ok
	}, queue)
	if c := l.capture; c != nil {
		l.msg.Origin = c.Origin
		l.msg.Attempt = c.Attempt
		l.msg.Lap = c.Lap
	}
}

// verifyCapture reduces the failure headers to their history, and takes the origin from this delivery,
// unless the message came through one of our exchanges.
func (l *rawMessage) verifyCapture(n names, queue string) {
	l.viaOwnExchange = n.Leads(l.exchange, queue)
	if l.viaOwnExchange || l.capture == nil {
		return
	}
	if strings.HasSuffix(l.exchange, topology.Namespace("").Return()) {
		l.captureErr = fmt.Errorf("the message came back by exchange %q, and not by %q: "+
			"give all consumers of a queue the same namespace, or each counts the attempts from the start", l.exchange, n.Return())
	}
	origin := broker.Origin{Exchange: l.exchange, Key: l.key, Queue: queue}
	l.capture = l.capture.History(origin)
	l.msg.Origin = origin
	l.msg.Attempt = l.capture.Attempt
	l.msg.Lap = l.capture.Lap
}

// wasDeadLettered reports whether the broker had dead-lettered the message before it came here, as
// for a delay that somebody built. Then this delivery does not show where it was first
// published.
func (l *rawMessage) wasDeadLettered() bool {
	_, moved := l.msg.Headers[headerDeath]
	return moved && !l.viaOwnExchange
}

// copiedHeaderSize is the size of the headers that a copy must carry. When there are more than a copy
// may have, they leave no room whatever their size.
func (l *rawMessage) copiedHeaderSize() int {
	size := 4
	if len(l.msg.Headers) > maxHeaderCount-captureFields {
		size = transitHeaderLimit
	}
	for name, v := range l.msg.Headers {
		if keptOnCopy(name) {
			size += wire.EntrySize(name, v)
		}
	}
	return size
}

// copyWithCapture returns a copy that carries table and c, and the size of its headers. fits is false
// if they exceed limit bytes. The texts of c shrink first. With finalHeaderLimit the copy then loses
// its own headers, so it always fits. c may be nil.
func (l *rawMessage) copyWithCapture(table amqp.Table, c *broker.Capture, limit int, user string) (m amqp.Publishing, size int, fits bool) {
	room := limit - seqHeaderSize
	m = l.publishing(table, user)
	size, texts := setCapture(table, c)
	if limit >= finalHeaderLimit && (size+minTextsSize(texts) > room || len(table) > maxHeaderCount) {
		shrinkHeaders(table, room-minTextsSize(texts))
		size = wire.TableSize(table)
	}
	if size > room || len(table) > maxHeaderCount {
		return m, size, false
	}
	return m, size + setErrorTexts(table, texts, room-size) + seqHeaderSize, true
}

// seqHeaderSize is the size of the publish number. Long numbers take a few bytes more as text,
// and the limits have thousands to spare.
var seqHeaderSize = wire.EntrySize(headerSeq, int64(0))

// firstExpiration is the one that the producer gave: a replay may have given another.
func (l *rawMessage) firstExpiration() string {
	return cmp.Or(headerText(l.msg.Headers[broker.HeaderExpiration]), l.expiration)
}

// publishing is a copy with these headers: persistent, and without an expiration, which would cut
// short the wait on a delay queue or remove a parked message. It is recorded instead.
func (l *rawMessage) publishing(table amqp.Table, user string) amqp.Publishing {
	m := amqp.Publishing{
		Headers: table, Body: l.msg.Body, MessageId: l.msg.ID, CorrelationId: l.msg.CorrelationID,
		ReplyTo: l.msg.ReplyTo, ContentType: l.msg.ContentType, ContentEncoding: l.msg.ContentEncoding,
		Type: l.msg.Type, AppId: l.msg.AppID, Timestamp: l.msg.Timestamp,
		Priority: l.priority, DeliveryMode: amqp.Persistent,
	}
	if first := l.firstExpiration(); first != "" {
		table[broker.HeaderExpiration] = first
	}
	stashReplyTo(&m)
	switch l.userID {
	case "":
	case user:
		m.UserId = user
	default:
		table[headerUserID] = l.userID
	}
	return m
}

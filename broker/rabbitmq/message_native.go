package rabbitmq

import (
	"maps"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// The keys of [broker.Stored].Native. Failure stores keep them, so they cannot be renamed.
const (
	nativePriority   = "priority"
	nativeExpiration = "expiration"
	nativeUserID     = "user-id"

	// The route by which the message came to the drained queue, unless that was ours.
	nativeExchange = "exchange"
	nativeKey      = "key"
)

// storedFromDelivery converts a delivery for a failure store.
func storedFromDelivery(d *amqp.Delivery, n names, s serverVersion, queue string) *broker.Stored {
	delete(d.Headers, headerDeliveryCount)
	delete(d.Headers, headerAcquiredCount)
	if len(d.Headers) == 0 {
		d.Headers = nil // as before the broker counted
	}
	l := &rawMessage{}
	l.read(d, queue)
	l.readCapture("")
	m := l.toStored(n, s, queue, 0)
	m.Redelivered, l.msg.Redelivered = d.Redelivered, false
	l.addNative(m, n, queue)
	return m
}

func (l *rawMessage) addNative(m *broker.Stored, n names, queue string) {
	m.Native = map[string]string{}
	if l.expiration != "" {
		m.Native[nativeExpiration] = l.expiration
	}
	if l.userID != "" {
		m.Native[nativeUserID] = l.userID
	}
	if l.priority > 0 {
		m.Native[nativePriority] = strconv.Itoa(int(l.priority))
	}
	if !l.hasTrustedCapture(n, queue) {
		m.Native[nativeExchange], m.Native[nativeKey] = l.exchange, l.key
	}
}

// rawFromStored is the reverse of [storedFromDelivery]. An operator may have edited m.
func rawFromStored(m *broker.Stored) (*rawMessage, error) {
	headers, err := wire.ToTable(m.Message.Headers)
	if err != nil {
		return nil, classified(broker.ErrRefused, "the message cannot be sent: %v", err)
	}
	priority, _ := strconv.ParseUint(m.Native[nativePriority], 10, 8) // 0 without one
	l := &rawMessage{
		msg: *m.Message, capture: m.Capture, originUnverified: m.Hearsay,
		priority: uint8(priority), expiration: m.Native[nativeExpiration], userID: m.Native[nativeUserID],
	}
	l.msg.Headers = headers
	return l, checkShortStrings(shortStrings(m.Message)...)
}

// giveBackCopy is the copy that puts m back into its queue. It travels by an exchange of ours, so it
// must carry only the failure headers that were trusted before.
func (l *rawMessage) giveBackCopy(m *broker.Stored, mark, user string) amqp.Publishing {
	table := filterHeaders(l.msg.Headers, func(name string) bool { return keptOnCopy(name) || l.capture == nil && !isBrokerHeader(name) })
	if mark != "" {
		table[broker.HeaderImported] = mark
	}
	if l.originUnverified && l.capture != nil || m.CaptureErr != nil { // a cut header could make invalid failure headers valid
		table[broker.HeaderHearsay] = true
	}
	first := filterHeaders(l.msg.Headers, func(name string) bool { return isBrokerHeader(name) && name != headerArrival })
	if exchange, there := m.Native[nativeExchange]; there {
		first[nativeExchange] = exchange
	}
	if exchange, there := first[nativeExchange]; there && len(first) == 1 {
		table[headerArrival] = exchange // with a dead-letter record, a library that wants strings could not read it before either
	} else if len(first) > 0 {
		table[headerArrival] = first
	}
	msg, _, _ := l.copyWithCapture(table, l.capture, finalHeaderLimit, user) // always fits with finalHeaderLimit
	return msg
}

// restoreArrival shows a returned message as it first arrived in queue.
func (l *rawMessage) restoreArrival(n names, queue string) {
	first, there := l.msg.Headers[headerArrival].(amqp.Table)
	if exchange, alone := l.msg.Headers[headerArrival].(string); alone {
		first = amqp.Table{nativeExchange: exchange}
		there = true
	}
	if !there || l.exchange != n.Replay(queue) {
		return
	}
	delete(l.msg.Headers, headerArrival)
	maps.Copy(l.msg.Headers, filterHeaders(first, isBrokerHeader))
	restoreRouting(l.msg.Headers)
	if exchange, there := first[nativeExchange]; there {
		l.exchange = headerText(exchange)
	}
}

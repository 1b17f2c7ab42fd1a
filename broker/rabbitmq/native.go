package rabbitmq

import (
	"maps"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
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

// drained is a delivery as a failure store gets it.
func drained(d *amqp.Delivery, n names, s server, queue string) *broker.Stored {
	delete(d.Headers, headerDeliveryCount)
	delete(d.Headers, headerAcquiredCount)
	if len(d.Headers) == 0 {
		d.Headers = nil // as before the broker counted
	}
	l := &letter{}
	l.read(d, queue)
	l.readCapture("")
	m := l.stored(n, s, queue, 0)
	m.Redelivered, l.msg.Redelivered = d.Redelivered, false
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
	if !l.ours(n, queue) {
		m.Native[nativeExchange], m.Native[nativeKey] = l.exchange, l.key
	}
	return m
}

// letterOf is the reverse of [drained]. An operator may have edited m.
func letterOf(m *broker.Stored) (*letter, error) {
	headers, err := toTable(m.Message.Headers)
	if err != nil {
		return nil, classified(broker.ErrRefused, "the message cannot be sent: %v", err)
	}
	priority, _ := strconv.ParseUint(m.Native[nativePriority], 10, 8) // 0 without one
	l := &letter{
		msg: *m.Message, capture: m.Capture, hearsay: m.Hearsay,
		priority: uint8(priority), expiration: m.Native[nativeExpiration], userID: m.Native[nativeUserID],
	}
	l.msg.Headers = headers
	return l, checkShort(shorts(m.Message)...)
}

// returning is the copy that puts m back into its queue. It travels by an exchange of ours,
// so it must carry only as much of a capture as was believed before.
func (l *letter) returning(m *broker.Stored, mark, user string) amqp.Publishing {
	table := pick(l.msg.Headers, func(name string) bool { return carried(name) || l.capture == nil && !brokers(name) })
	table[broker.HeaderImported] = mark
	if l.hearsay && l.capture != nil || m.CaptureErr != nil { // a cut header could make an invalid capture valid
		table[broker.HeaderHearsay] = true
	}
	first := pick(l.msg.Headers, func(name string) bool { return brokers(name) && name != headerArrival })
	if exchange, there := m.Native[nativeExchange]; there {
		first[nativeExchange] = exchange
	}
	if exchange, there := first[nativeExchange]; there && len(first) == 1 {
		table[headerArrival] = exchange // with a dead-letter record, a library that wants strings could not read it before either
	} else if len(first) > 0 {
		table[headerArrival] = first
	}
	msg, _, _ := l.captured(table, l.capture, restLimit, user) // always fits with restLimit
	return msg
}

// restoreArrival shows a returned message as it first arrived in queue.
func (l *letter) restoreArrival(n names, queue string) {
	first, there := l.msg.Headers[headerArrival].(amqp.Table)
	if exchange, alone := l.msg.Headers[headerArrival].(string); alone {
		first, there = amqp.Table{nativeExchange: exchange}, true
	}
	if !there || l.exchange != n.Replay(queue) {
		return
	}
	delete(l.msg.Headers, headerArrival)
	maps.Copy(l.msg.Headers, pick(first, brokers))
	restoreRouting(l.msg.Headers)
	if exchange, there := first[nativeExchange]; there {
		l.exchange = text(exchange)
	}
}

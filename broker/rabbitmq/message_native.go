package rabbitmq

// This section converts a delivery for the failure store, and a stored message back into a copy that can be published.
// What only AMQP has goes into the map [broker.Stored].Native.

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

	// The route by which the message came to the queue that the store empties. It is left out if the message has
	// trusted failure headers, which name its origin.
	nativeExchange = "exchange"
	nativeKey      = "key"
)

// storedFromDelivery converts a delivery for a failure store. It removes what differs between two deliveries of the
// same message: the broker's counters, which it deletes from d, and the redelivered flag, which moves out of the
// message.
func storedFromDelivery(d *amqp.Delivery, n names, s serverVersion, queue string) *broker.Stored {
	delete(d.Headers, headerDeliveryCount)
	delete(d.Headers, headerAcquiredCount)
	if len(d.Headers) == 0 {
		d.Headers = nil // as on a first delivery, which has no counters
	}
	raw := &rawMessage{}
	raw.read(d, queue)
	raw.readCapture("")               // accepts the failure headers of any queue
	m := raw.toStored(n, s, queue, 0) // 0: a stored message has no position in its queue
	m.Redelivered = d.Redelivered
	raw.msg.Redelivered = false // m.Message points to raw.msg
	raw.addNative(m, n, queue)
	return m
}

// addNative sets m.Native.
func (raw *rawMessage) addNative(m *broker.Stored, n names, queue string) {
	m.Native = map[string]string{}
	if raw.expiration != "" {
		m.Native[nativeExpiration] = raw.expiration
	}
	if raw.userID != "" {
		m.Native[nativeUserID] = raw.userID
	}
	if raw.priority > 0 {
		m.Native[nativePriority] = strconv.Itoa(int(raw.priority))
	}
	if !raw.hasTrustedCapture(n, queue) {
		m.Native[nativeExchange], m.Native[nativeKey] = raw.exchange, raw.key
	}
}

// rawFromStored is the reverse of [storedFromDelivery]. An operator may have edited m.
func rawFromStored(m *broker.Stored) (*rawMessage, error) {
	headers, err := wire.ToTable(m.Message.Headers)
	if err != nil {
		return nil, classified(broker.ErrRefused, "the message cannot be sent: %v", err)
	}
	priority, _ := strconv.ParseUint(m.Native[nativePriority], 10, 8) // 0 without one
	raw := &rawMessage{
		msg: *m.Message, capture: m.Capture, originUnverified: m.Hearsay,
		priority: uint8(priority), expiration: m.Native[nativeExpiration], userID: m.Native[nativeUserID],
	}
	raw.msg.Headers = headers
	return raw, checkShortStrings(shortStrings(m.Message)...)
}

// giveBackCopy returns the copy that puts m back into the queue from which it was taken. raw is m as rawFromStored has
// converted it. mark, unless empty, becomes the copy's [broker.HeaderImported], by which the caller can recognize it.
//
// Readers trust failure headers that come through one of Holdfast's exchanges, as this copy does. So if their origin is
// unproven, [broker.HeaderHearsay] says so.
func (raw *rawMessage) giveBackCopy(m *broker.Stored, mark, user string) amqp.Publishing {
	table := filterHeaders(raw.msg.Headers, func(name string) bool {
		if raw.capture == nil { // no failure headers are written anew, so invalid ones stay as they are
			return !isBrokerHeader(name)
		}
		return keptOnCopy(name)
	})
	if mark != "" {
		table[broker.HeaderImported] = mark
	}
	originIsUnproven := raw.originUnverified && raw.capture != nil
	// Invalid failure headers (CaptureErr) need the mark too: cutting one of them to fit could make them valid.
	if originIsUnproven || m.CaptureErr != nil {
		table[broker.HeaderHearsay] = true
	}
	// No client may publish the broker's own headers, such as x-death, so they travel in headerArrival. So does the
	// exchange by which the message first came, since the copy comes by another.
	arrival := filterHeaders(raw.msg.Headers, func(name string) bool { return isBrokerHeader(name) && name != headerArrival })
	if exchange, there := m.Native[nativeExchange]; there {
		arrival[nativeExchange] = exchange
	}
	if exchange, there := arrival[nativeExchange]; there && len(arrival) == 1 {
		// With nothing but the exchange, a string will do, and some libraries read only string headers. A table is
		// needed for an x-death, but then they could not read the original either.
		table[headerArrival] = exchange
	} else if len(arrival) > 0 {
		table[headerArrival] = arrival
	}
	// The results that are ignored here say whether the headers fit. With finalHeaderLimit they always do.
	msg, _, _ := raw.copyWithCapture(table, raw.capture, finalHeaderLimit, user)
	return msg
}

// restoreArrival undoes [rawMessage.giveBackCopy], so that the message shows as it first arrived in queue. Any producer
// could write headerArrival, so it counts only if the message came through Holdfast's exchange for replays to queue.
func (raw *rawMessage) restoreArrival(n names, queue string) {
	arrival, there := raw.msg.Headers[headerArrival].(amqp.Table)
	if exchange, isText := raw.msg.Headers[headerArrival].(string); isText {
		arrival = amqp.Table{nativeExchange: exchange}
		there = true
	}
	if !there || raw.exchange != n.Replay(queue) {
		return
	}
	delete(raw.msg.Headers, headerArrival)
	maps.Copy(raw.msg.Headers, filterHeaders(arrival, isBrokerHeader))
	restoreRouting(raw.msg.Headers) // a copy carries CC and BCC under other names
	if exchange, there := arrival[nativeExchange]; there {
		raw.exchange = headerText(exchange)
	}
}

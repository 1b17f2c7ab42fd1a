package rabbitmq

import (
	"maps"
	"slices"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/topology"
)

// A replay sends a failed message back to its origin: the exchange, key and queue where it failed. So this file works
// out where a stored message came from. It lies in a dead-letter queue, or in one of Holdfast's: SOURCE's parked queue
// or its hold queue.
//
// There are two records of the origin: Holdfast's failure headers, and x-death, to which RabbitMQ adds an entry, a
// "death", when it dead-letters a message. A producer can forge the first, and on RabbitMQ 3 also the second
// (server.trustsClientXDeath). n.LeadsTo(exchange, queue) reports whether exchange is one through which Holdfast sends to
// queue. Those should be closed to other publishers.

// toStored returns the message as a read of queue shows it, and sets raw's origin to the most trustworthy one. Failure
// headers that a producer may have written keep only what people read, such as the errors (their History): they must
// not choose where a replay goes. Hearsay marks an origin that is not proven.
func (raw *rawMessage) toStored(n names, server serverVersion, queue string, position int) *broker.Stored {
	raw.restoreArrival(n, queue) // if Holdfast has put it back into queue, this restores its earlier exchange and x-death
	death, hasDeath := firstDeath(raw.msg.Headers)
	if raw.expiration == "" {
		raw.expiration = death.expiration
	}
	diedAsRetry := raw.deadLetteredAfterReturn(n)
	provenByXDeath := diedAsRetry && !server.trustsClientXDeath()
	if raw.hasTrustedCapture(n, queue) || provenByXDeath {
		// The failure headers are genuine, but may record an origin that was never proven. This header then says so.
		_, raw.originUnverified = raw.msg.Headers[broker.HeaderHearsay]
	} else {
		_, hasXDeath := raw.msg.Headers[headerDeath]
		raw.originUnverified = hasXDeath && server.trustsClientXDeath()
		source, isParkedOrHold := topology.SourceOf(queue) // goes by the name: "orders" for "orders.parked"
		switch {
		case diedAsRetry:
			// This is RabbitMQ 3, where x-death may be forged too. So keep the origin from the failure headers.
		case hasDeath: // a plain dead letter: go by x-death
			raw.msg.Origin = death.origin
			raw.originUnverified = raw.originUnverified || death.delayed // the delay may have changed its key
		case isParkedOrHold && raw.capture != nil && source != n.Exchange():
			// Somebody has moved it here by hand, or forged it. The queue's name suggests where it belongs, unless this
			// is <namespace>.parked, which all services share. (n.Exchange() is the namespace.)
			raw.msg.Origin = broker.Origin{Key: source, Queue: source}
			raw.originUnverified = true
		default: // nothing records another origin than this delivery's
			raw.msg.Origin = broker.Origin{Exchange: raw.exchange, Key: raw.key, Queue: queue}
		}
		// Untrusted headers must not set the counts of attempts and of waits in the hold queue (laps).
		raw.msg.Attempt = 1
		raw.msg.Lap = 0
		raw.capture = raw.capture.History(raw.msg.Origin)
	}
	m := &broker.Stored{
		Message: &raw.msg, Queue: queue, Position: position, Capture: raw.capture, CaptureErr: raw.captureErr,
		DeadLettered: death.reason, Hearsay: raw.originUnverified, Expiration: parseExpiration(raw.firstExpiration()),
		OtherNamespace: raw.otherNamespace(n, queue),
	}
	if raw.userID != "" { // every scan has it, because any may end in an export or a backup
		m.Native = map[string]string{nativeUserID: raw.userID}
	}
	return m
}

// otherNamespace returns the namespace (the prefix of Holdfast's exchanges) of the consumer that parked or held the
// message, or "" if that is n. A consumer publishes such a copy to the exchange that has its namespace's name, with the
// queue as the key.
func (raw *rawMessage) otherNamespace(n names, queue string) string {
	if raw.key != queue || !raw.hasTrustedCapture(n, queue) {
		return "" // no consumer has published it here
	}
	if n.LeadsTo(raw.exchange, queue) {
		return "" // the exchange is n's
	}
	// A consumer records a reason when it parks a message. Without one, the exchange is taken for a dead-letter exchange,
	// which may lead to a parked queue too.
	source, _ := topology.SourceOf(queue)
	if raw.capture.Reason == "" && queue != topology.Hold(source) {
		return ""
	}
	return raw.exchange
}

// hasTrustedCapture reports whether the message has failure headers and came here by a route that only Holdfast uses:
// through one of its exchanges, or into a parked or hold queue through any exchange but the default one. Such an
// exchange, which may be that of another namespace, needs a binding to the queue. The default one lets its publishers
// reach every queue.
func (raw *rawMessage) hasTrustedCapture(n names, queue string) bool {
	_, isParkedOrHold := topology.SourceOf(queue)
	if raw.capture == nil {
		return false
	}
	routedToOwnQueue := isParkedOrHold && raw.exchange != ""
	return n.LeadsTo(raw.exchange, queue) || routedToOwnQueue
}

// deadLetteredAfterReturn reports whether the message is a copy that Holdfast had returned to a queue, and that the
// broker then dead-lettered from there, as far as x-death says.
func (raw *rawMessage) deadLetteredAfterReturn(n names) bool {
	deaths, _ := raw.msg.Headers[headerDeath].([]any)
	if raw.capture == nil || len(deaths) == 0 {
		return false
	}
	latest, _ := deaths[0].(amqp.Table)
	return n.LeadsTo(headerText(latest[deathExchange]), headerText(latest[deathQueue]))
}

// deathRecord is what x-death says about the queue in which a message first failed.
type deathRecord struct {
	origin     broker.Origin
	reason     string
	expiration string // the property that the broker removed on dead-lettering
	delayed    bool   // it had expired from another client's delay queue before it failed; see failedAfterADelay
}

// parseExpiration reads an expiration, which is in milliseconds. It returns 0 for anything that is not a number.
func parseExpiration(expiration string) time.Duration {
	ms, _ := strconv.ParseUint(expiration, 10, 40) // 40 bits hold the ten years that RabbitMQ allows, and fit a Duration
	return time.Duration(ms) * time.Millisecond
}

// firstDeath reads where the broker first dead-lettered the message. x-death has the latest entry first. But a repeated
// death, with the same queue and reason, is merged into its entry and moves that to the front. So the last entry counts
// as the oldest only if there are no x-first-death headers, which name the true queue and reason.
func firstDeath(headers map[string]any) (deathRecord, bool) {
	entries, _ := headers[headerDeath].([]any)
	var oldest amqp.Table
	queue, reason := headerText(headers[headerFirstQueue]), headerText(headers[headerFirstReason])
	for _, e := range entries {
		entry, ok := e.(amqp.Table)
		if !ok {
			continue
		}
		isNamedAsFirst := headerText(entry[deathQueue]) == queue && headerText(entry[deathReason]) == reason
		if queue == "" || isNamedAsFirst { // without those headers, each entry replaces the one before
			oldest = entry
		}
	}
	if oldest == nil {
		return deathRecord{}, false
	}
	d := deathRecord{expiration: headerText(oldest[deathExpiration])}
	if realFailure := failedAfterADelay(entries, oldest); realFailure != nil {
		oldest = realFailure
		d.delayed = true
	}
	d.origin = broker.Origin{Exchange: headerText(oldest[deathExchange]), Queue: headerText(oldest[deathQueue])}
	d.reason = headerText(oldest[deathReason])
	if keys, ok := oldest[deathRoutingKeys].([]any); ok && len(keys) > 0 {
		d.origin.Key = headerText(keys[0]) // any others come from the header CC
	}
	return d, true
}

// failedAfterADelay returns the oldest death that is no expiry, if the first death was one, and otherwise nil.
// Applications delay a message by letting it expire from a queue without consumers. Such an expiry is no failure,
// whereas the later death in a service's queue is. Its routing keys may differ from the original ones.
func failedAfterADelay(entries []any, first amqp.Table) amqp.Table {
	if headerText(first[deathReason]) != "expired" {
		return nil
	}
	for _, e := range slices.Backward(entries) {
		if entry, ok := e.(amqp.Table); ok && headerText(entry[deathReason]) != "expired" {
			return entry
		}
	}
	return nil
}

func headerText(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	}
	return ""
}

// This section converts a delivery for the failure store, and a stored message back into a copy that can be published.
// What only AMQP has goes into the map [broker.Stored].Native.

// The keys of [broker.Stored].Native. Failure stores keep them, so they cannot be renamed.
const (
	nativePriority   = "priority"
	nativeExpiration = "expiration"
	nativeUserID     = optional.NativeUserID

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

package rabbitmq

// A replay sends a failed message back to its origin: the exchange, key and queue where it failed. So this file works
// out where a stored message came from. It lies in a dead-letter queue, or in one of Holdfast's: SOURCE's parked queue
// or its hold queue.
//
// There are two records of the origin: Holdfast's failure headers, and x-death, to which RabbitMQ adds an entry, a
// "death", when it dead-letters a message. A producer can forge the first, and on RabbitMQ 3 also the second
// (server.trustsClientXDeath). n.Leads(exchange, queue) reports whether exchange is one through which Holdfast sends to
// queue. Those should be closed to other publishers.

import (
	"slices"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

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
		source, isParkedOrHold := topology.KeptFor(queue) // goes by the name: "orders" for "orders.parked"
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
	return &broker.Stored{
		Message: &raw.msg, Queue: queue, Position: position, Capture: raw.capture, CaptureErr: raw.captureErr,
		DeadLettered: death.reason, Hearsay: raw.originUnverified, Expiration: parseExpiration(raw.firstExpiration()),
		OtherNamespace: raw.otherNamespace(n, queue),
	}
}

// otherNamespace returns the namespace (the prefix of Holdfast's exchanges) of the consumer that parked or held the
// message, or "" if that is n. A consumer publishes such a copy to the exchange that has its namespace's name, with the
// queue as the key.
func (raw *rawMessage) otherNamespace(n names, queue string) string {
	if raw.key != queue || !raw.hasTrustedCapture(n, queue) {
		return "" // no consumer has published it here
	}
	if n.Leads(raw.exchange, queue) {
		return "" // the exchange is n's
	}
	// A consumer records a reason when it parks a message. Without one, the exchange is taken for a dead-letter exchange,
	// which may lead to a parked queue too.
	source, _ := topology.KeptFor(queue)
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
	_, isParkedOrHold := topology.KeptFor(queue)
	if raw.capture == nil {
		return false
	}
	routedToOwnQueue := isParkedOrHold && raw.exchange != ""
	return n.Leads(raw.exchange, queue) || routedToOwnQueue
}

// deadLetteredAfterReturn reports whether the message is a copy that Holdfast had returned to a queue, and that the
// broker then dead-lettered from there, as far as x-death says.
func (raw *rawMessage) deadLetteredAfterReturn(n names) bool {
	deaths, _ := raw.msg.Headers[headerDeath].([]any)
	if raw.capture == nil || len(deaths) == 0 {
		return false
	}
	latest, _ := deaths[0].(amqp.Table)
	return n.Leads(headerText(latest[deathExchange]), headerText(latest[deathQueue]))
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

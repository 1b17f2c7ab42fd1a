package rabbitmq

// This file names the headers that the driver adds to the failure headers. It decides which headers a copy keeps, and
// makes them fit to publish.

import (
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

const (
	// headerSeq numbers the messages of a publisher. The broker returns a message that it cannot route, and this
	// number tells which publish that was: a message id is the user's and may repeat. It is stored with the copy, and
	// hidden from everyone who reads one.
	headerSeq = broker.HeaderPrefix + "seq"

	// headerUserID keeps the user-id property of a message that somebody else
	// published. The broker refuses to take it from us.
	headerUserID = broker.HeaderPrefix + "user-id"

	// headerCut lists the headers whose values were cut to make a message fit.
	headerCut = broker.HeaderPrefix + "cut"

	// headerArrival is on a message that the failure store has put back into its queue. It keeps what no client may
	// publish: the broker's dead-letter headers, and the exchange by which the message first came. All other copies
	// lose it, so a producer cannot smuggle one through Holdfast's exchanges.
	headerArrival = broker.HeaderPrefix + "arrival"

	// RabbitMQ's own headers, and the fields of an x-death entry. A name that ends in "-" is a prefix.
	headerDeath         = "x-death"
	headerFirstDeath    = "x-first-death-"
	headerLastDeath     = "x-last-death-"
	headerDeliveryCount = wire.HeaderDeliveryCount
	headerAcquiredCount = "x-acquired-count"
	headerFirstQueue    = headerFirstDeath + "queue"
	headerFirstExchange = headerFirstDeath + "exchange"
	headerFirstReason   = headerFirstDeath + "reason"
	deathRoutingKeys    = "routing-keys"
	deathQueue          = "queue"
	deathExchange       = "exchange"
	deathReason         = "reason"
	deathTime           = "time"
	deathExpiration     = "original-expiration"
)

// setSeq numbers a publish. That is the last header that a copy gets, so it also turns Holdfast's numbers and bools
// into strings, since some libraries cannot read other headers.
func setSeq(headers amqp.Table, seq int64) {
	headers[headerSeq] = strconv.FormatInt(seq, 10)
	headersToText(headers)
}

// seqOf reads what setSeq wrote.
func seqOf(headers amqp.Table) (int64, bool) {
	seq, err := strconv.ParseInt(headerText(headers[headerSeq]), 10, 64)
	return seq, err == nil
}

// isBrokerHeader reports whether a header belongs to one delivery, and is stripped from every copy. Those are:
// - the broker's counts of deliveries, which describe the original;
// - its record of dead-lettering: RabbitMQ 3 trusts an x-death that a client sends, and may drop the copy as a cycle;
// - despite the function's name, three of Holdfast's own notes on a single copy.
func isBrokerHeader(name string) bool {
	switch name {
	case headerDeliveryCount, headerAcquiredCount, headerSeq, headerArrival, headerRenewedAt:
		return true
	}
	return isDeathHeader(name)
}

// keptOnCopy reports whether a copy keeps a header. Failure headers are written anew.
func keptOnCopy(name string) bool { return !isBrokerHeader(name) && !broker.CaptureField(name) }

// isOwnHeader reports whether a header is one that Holdfast needs on a copy, and keeps in place when others must give
// way. The prefix [broker.HeaderPrefix] alone does not show that, since another client can use it too.
func isOwnHeader(name string) bool {
	switch name {
	case headerSeq, headerUserID, headerAside, headerUnreadable, headerArrival, headerRenewedAt, headerDeadLetter,
		broker.HeaderHearsay, broker.HeaderExpiration, broker.HeaderReplayID, broker.HeaderReplays,
		broker.HeaderWatched, broker.HeaderImported, broker.HeaderUnconfirmed, broker.HeaderEdited,
		broker.HeaderEditedBy, broker.HeaderReceipt, broker.HeaderRepeat, broker.HeaderPart,
		broker.HeaderOutboxRepeat, broker.HeaderOutboxRepublished:
		return true
	}
	return broker.CaptureField(name) // a failure header
}

// keptOnFreshCopy reports whether a header goes on a copy that starts again as a new message, as in a replay. Such a
// copy loses what failures have added, but keeps the records of the original's expiration, user-id and cut headers.
func keptOnFreshCopy(name string) bool {
	switch name {
	case broker.HeaderExpiration, headerUserID, headerCut:
		return true
	}
	return !isBrokerHeader(name) && !broker.FailureField(name) // FailureField also covers other libraries' headers
}

// routingHeaders maps the headers from which RabbitMQ takes more routing keys to the names under which copies carry
// them. The broker applies CC and BCC on publishing and again on dead-lettering. So with them, a producer could steer a
// copy to any queue, through exchanges that only Holdfast may use.
var routingHeaders = map[string]string{"CC": broker.HeaderPrefix + "CC", "BCC": broker.HeaderPrefix + "BCC"}

// restoreRouting restores the original names of a copy's routing headers.
func restoreRouting(headers amqp.Table) {
	for name, renamed := range routingHeaders {
		if v, there := headers[renamed]; there {
			headers[name] = v
			delete(headers, renamed)
		}
	}
}

// filterHeaders returns a new table with the headers that want accepts. It also renames the [routingHeaders]. Values
// are shared: nobody may change them.
func filterHeaders(headers map[string]any, want func(string) bool) amqp.Table {
	const spareEntries = 12 // for failure headers; only a hint, which saves growing the map
	table := make(amqp.Table, len(headers)+spareEntries)
	for name, v := range headers {
		if want(name) {
			table[name] = v
		}
	}
	for name, renamed := range routingHeaders {
		if v, there := table[name]; there {
			table[renamed] = v
			delete(table, name)
		}
	}
	return table
}

// headerUnreadable marks a message that could not be read whole. A consumer parks it as malformed, for a person to see,
// and the header stays on that copy. Its value is either the bytes of the headers that the client cannot parse, or a
// text that says what the broker could not convert from AMQP 1.0.
const headerUnreadable = broker.HeaderPrefix + "unreadable"

// unreadableError explains why a message cannot be handled, given the value of its [headerUnreadable].
func unreadableError(lost any) error {
	if why, isText := lost.(string); isText {
		return classified(broker.ErrUnsupported, "RabbitMQ cannot convert the message, which came over AMQP 1.0, for AMQP 0.9.1 (%.1000s): change what its producer sends", why)
	}
	return classified(broker.ErrUnsupported, "no client reads all headers of the message: they are nested too deep, "+
		"too many, too large or of an unknown type, or they repeat the broker's count; %s has them as the bytes that were sent, as far as there was room", headerUnreadable)
}

// ownHeaders is for the frame sanitizer, which rewrites incoming headers that the AMQP client could not read. It says
// which headers to keep first, and how many entries to leave free for Holdfast's.
var ownHeaders = wire.OwnHeaders{Unreadable: headerUnreadable, Match: isOwnHeader, Reserve: captureFields}

package rabbitmq

import (
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

const (
	// headerSeq numbers the publishes of one channel, so that a returned message is matched to its own
	// publish: a message id is the user's and may repeat. It is stored with the copy, and hidden from
	// everyone who reads one.
	headerSeq = broker.HeaderPrefix + "seq"

	// headerUserID keeps the user-id property of a message that somebody else
	// published. The broker refuses to take it from us.
	headerUserID = broker.HeaderPrefix + "user-id"

	// headerCut lists the headers whose values were cut to make a message fit.
	headerCut = broker.HeaderPrefix + "cut"

	// headerArrival is on a message that a failure store has returned. It keeps what no
	// client may publish: the dead-letter record, and the exchange by which the message had
	// come. No other copy carries it, so a producer cannot get it through an exchange of ours.
	headerArrival = broker.HeaderPrefix + "arrival"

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

// setSeq numbers a publish. That is the last header that a copy gets, so this is also where
// our headers become strings.
func setSeq(headers amqp.Table, seq int64) {
	headers[headerSeq] = strconv.FormatInt(seq, 10)
	headersToText(headers)
}

// seqOf reads what setSeq wrote.
func seqOf(headers amqp.Table) (int64, bool) {
	seq, err := strconv.ParseInt(headerText(headers[headerSeq]), 10, 64)
	return seq, err == nil
}

// isBrokerHeader reports whether the broker wrote the header. It is stripped from
// every copy: RabbitMQ 3 trusts an x-death that a client sends and drops by
// it, and its counters belong to the delivery they came with.
func isBrokerHeader(name string) bool {
	return isDeathHeader(name) || name == headerDeliveryCount || name == headerAcquiredCount || name == headerSeq || name == headerArrival || name == headerRenewedAt
}

// keptOnCopy reports whether a copy keeps a header. Failure headers are written anew.
func keptOnCopy(name string) bool { return !isBrokerHeader(name) && !broker.CaptureField(name) }

// isOwnHeader reports whether the header may be one that Holdfast wrote. Others
// with our prefix are a stranger's.
func isOwnHeader(name string) bool {
	switch name {
	case headerSeq, headerUserID, headerAside, headerUnreadable, broker.HeaderHearsay, broker.HeaderExpiration, broker.HeaderReplayID, broker.HeaderReplays, broker.HeaderWatched, broker.HeaderImported,
		broker.HeaderUnconfirmed, broker.HeaderEdited, broker.HeaderEditedBy, broker.HeaderReceipt, broker.HeaderRepeat, headerArrival, broker.HeaderPart,
		broker.HeaderOutboxRepeat, broker.HeaderOutboxRepublished, headerRenewedAt, headerDeadLetter:
		return true
	}
	return broker.CaptureField(name)
}

// keptOnFreshCopy reports whether a header goes on a copy that begins anew. What is
// recorded of the original's properties and headers stays true.
func keptOnFreshCopy(name string) bool {
	switch name {
	case broker.HeaderExpiration, headerUserID, headerCut:
		return true
	}
	return !isBrokerHeader(name) && !broker.FailureField(name)
}

// routingHeaders are the headers from which RabbitMQ takes more routing keys, when a
// message is published and again when it is dead-lettered. A copy that had them
// would go wherever its producer likes, by ways that only Holdfast may use. So
// they travel under a name of ours.
var routingHeaders = map[string]string{"CC": broker.HeaderPrefix + "CC", "BCC": broker.HeaderPrefix + "BCC"}

// restoreRouting restores the original names of a copy's routing headers.
func restoreRouting(headers amqp.Table) {
	for name, aside := range routingHeaders {
		if v, there := headers[aside]; there {
			headers[name] = v
			delete(headers, aside)
		}
	}
}

// filterHeaders copies the headers that want accepts, with room for some more. Values are shared:
// nobody may change them.
func filterHeaders(headers map[string]any, want func(string) bool) amqp.Table {
	table := make(amqp.Table, len(headers)+12)
	for name, v := range headers {
		if want(name) {
			table[name] = v
		}
	}
	for name, aside := range routingHeaders {
		if v, there := table[name]; there {
			table[aside] = v
			delete(table, name)
		}
	}
	return table
}

// headerUnreadable makes a message malformed, and stays on the parked copy. It has the headers that the client cannot
// read, as the bytes that the broker sent, or in words what the broker could not convert for it.
const headerUnreadable = broker.HeaderPrefix + "unreadable"

// unreadableError returns the error in [broker.Facts] for a message with [headerUnreadable].
func unreadableError(lost any) error {
	if why, words := lost.(string); words {
		return classified(broker.ErrUnsupported, "RabbitMQ cannot convert the message, which came over AMQP 1.0, for AMQP 0.9.1 (%.1000s): change what its producer sends", why)
	}
	return classified(broker.ErrUnsupported, "no client reads all headers of the message: they are nested too deep, "+
		"too many, too large or of an unknown type, or they repeat the broker's count; %s has them as the bytes that were sent, as far as there was room", headerUnreadable)
}

// ownHeaders tells the frame sanitizer which headers are Holdfast's.
var ownHeaders = wire.OwnHeaders{Unreadable: headerUnreadable, Match: isOwnHeader, Reserve: captureFields}

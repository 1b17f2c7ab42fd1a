package rabbitmq

import (
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// headerSeq numbers the publishes of one channel, so that a returned
	// message is charged to its own publish: a message id is the user's and
	// may repeat. It is stored with the copy, and hidden from everyone who
	// reads one.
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
	headerDeliveryCount = "x-delivery-count"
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
	seq, err := strconv.ParseInt(text(headers[headerSeq]), 10, 64)
	return seq, err == nil
}

// brokers reports whether the broker wrote the header. It is stripped from
// every copy: RabbitMQ 3 trusts an x-death that a client sends and drops by
// it, and its counters belong to the delivery they came with.
func brokers(name string) bool {
	return name == headerDeath || name == headerDeliveryCount || name == headerAcquiredCount || name == headerSeq || name == headerArrival ||
		strings.HasPrefix(name, headerFirstDeath) || strings.HasPrefix(name, headerLastDeath)
}

// carried reports whether a header goes on a copy. Its capture is written anew.
func carried(name string) bool { return !brokers(name) && !broker.CaptureField(name) }

// written reports whether the header may be one that Holdfast wrote. Others
// with our prefix are a stranger's.
func written(name string) bool {
	switch name {
	case headerSeq, headerUserID, headerAside, headerUnreadable, broker.HeaderHearsay, broker.HeaderExpiration, broker.HeaderReplayID, broker.HeaderReplays, broker.HeaderWatched, broker.HeaderImported,
		broker.HeaderUnconfirmed, broker.HeaderEdited, broker.HeaderEditedBy, broker.HeaderReceipt, broker.HeaderRepeat, headerArrival, broker.HeaderPart,
		broker.HeaderOutboxRepeat, broker.HeaderOutboxRepublished:
		return true
	}
	return broker.CaptureField(name)
}

// fresh reports whether a header goes on a copy that begins anew. What is
// recorded of the original's properties and headers stays true.
func fresh(name string) bool {
	switch name {
	case broker.HeaderExpiration, headerUserID, headerCut:
		return true
	}
	return !brokers(name) && !broker.FailureField(name)
}

// routing are the headers from which RabbitMQ takes more routing keys, when a
// message is published and again when it is dead-lettered. A copy that had them
// would go wherever its producer likes, by ways that only Holdfast may use. So
// they travel under a name of ours.
var routing = map[string]string{"CC": broker.HeaderPrefix + "CC", "BCC": broker.HeaderPrefix + "BCC"}

// restoreRouting restores the original names of a copy's routing headers.
func restoreRouting(headers amqp.Table) {
	for name, aside := range routing {
		if v, there := headers[aside]; there {
			headers[name] = v
			delete(headers, aside)
		}
	}
}

// pick copies the headers that want wants, with room for some more. Values
// are shared: nobody may change them.
func pick(headers map[string]any, want func(string) bool) amqp.Table {
	table := make(amqp.Table, len(headers)+12)
	for name, v := range headers {
		if want(name) {
			table[name] = v
		}
	}
	for name, aside := range routing {
		if v, there := table[name]; there {
			table[aside] = v
			delete(table, name)
		}
	}
	return table
}

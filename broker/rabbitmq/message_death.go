package rabbitmq

import (
	"maps"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

const (
	// headerDeadLetter keeps the broker's record of a dead letter on a consumer's copies. No copy may have that record
	// in its own place, but a handler on a dead-letter queue needs it in every call. Only handlers get it back: a
	// command would take the parked copy for a dead letter of the first queue.
	headerDeadLetter = broker.HeaderPrefix + "dead-letter"

	// maxDeathRecord has room for about twenty deaths. Of a larger record, a copy keeps only the first death.
	maxDeathRecord = 4 << 10
)

func isDeathHeader(name string) bool {
	return name == headerDeath || strings.HasPrefix(name, headerFirstDeath) || strings.HasPrefix(name, headerLastDeath)
}

// restoreDeathRecord gives a copy the record that its original had, in place of that of a delay queue. A producer can
// write the header too, so it counts only on a message that came by an exchange of ours.
func (l *rawMessage) restoreDeathRecord() {
	record, kept := l.msg.Headers[headerDeadLetter].(amqp.Table)
	delete(l.msg.Headers, headerDeadLetter)
	if !kept || !l.viaOwnExchange {
		return
	}
	maps.DeleteFunc(l.msg.Headers, func(name string, _ any) bool { return isDeathHeader(name) })
	maps.Copy(l.msg.Headers, filterHeaders(record, isDeathHeader))
	l.deathRestored = true
}

// keepDeathRecord adds the record of a delivery to the headers of its copy.
func (l *rawMessage) keepDeathRecord(copied amqp.Table) {
	if !l.wasDeadLettered() && !l.deathRestored {
		return
	}
	record := filterHeaders(l.msg.Headers, isDeathHeader)
	if deaths, _ := record[headerDeath].([]any); len(deaths) > 1 && wire.TableSize(record) > maxDeathRecord {
		record[headerDeath] = deaths[len(deaths)-1:] // the latest comes first
	}
	if wire.TableSize(record) <= maxDeathRecord {
		copied[headerDeadLetter] = record
	}
}

// returnsToItsHandler reports whether a replay takes a consumer's own copy back to that consumer, which needs the record again.
func (l *rawMessage) returnsToItsHandler(to broker.Target) bool {
	_, diedSince := l.msg.Headers[headerDeath]
	return l.capture != nil && !diedSince && to.Queue == l.capture.Origin.Queue
}
